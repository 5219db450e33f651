"""An organisation's records. Replace the handwritten digits by your own data."""

from sklearn.datasets import load_digits


def load(part):
    """Return the features and labels of one of three organisations, numbered from 0."""
    images, labels = load_digits(return_X_y=True)
    return images[part::3].astype("float32") / 16, labels[part::3]
