"""Three organisations train one Keras model on handwritten digits, on a network that runs on this computer."""

import os

os.environ["TF_CPP_MIN_LOG_LEVEL"] = "3"  # Otherwise TensorFlow reports missing GPUs as errors.
import tensorflow as tf
from sklearn.datasets import load_digits

import fabric_fl as fl

images, labels = load_digits(return_X_y=True)
data = {name: (images[n:1500:3] / 16, labels[n:1500:3]) for n, name in enumerate(["North", "South", "East"])}
model = tf.keras.Sequential([tf.keras.layers.Dense(10, "softmax", input_shape=(64,))])
with fl.local_network(list(data), tokens=900) as network:
    network["North"].create_task("digits", model, loss="sparse_categorical_crossentropy", rounds=10, budget=900)
    result = network.train("digits", data, holdout=0.2)

print(result.scores)  # each organisation's contribution and payment
predicted = result.model.predict(images[1500:] / 16, verbose=0)  # the committed global model, as a Keras model
print(f"accuracy on other images: {(predicted.argmax(axis=1) == labels[1500:]).mean():.2f}")
