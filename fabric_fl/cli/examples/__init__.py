"""The runners behind `fabric-fl example`."""
