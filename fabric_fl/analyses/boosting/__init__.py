"""Gradient-boosted trees and scorecards, from histograms that are added over organisations."""
