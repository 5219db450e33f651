"""Experiment: can masked updates be scored and paid from random projections (sketches), and what do those leak?"""
