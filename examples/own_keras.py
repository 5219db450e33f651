"""Three organisations train a Keras model with augmentation and BatchNormalization, each with Keras's own `fit`."""

import keras
from keras import layers
from sklearn.datasets import load_digits

import fabric_fl as fl

images, labels = load_digits(return_X_y=True)
images = images.astype("float32") / 16
names = ["North", "South", "East"]
data = {name: (images[n:1500:3], labels[n:1500:3]) for n, name in enumerate(names)}


def build():
    """Build and compile the Keras classifier of handwritten digits."""
    hidden = [layers.GaussianNoise(0.1), layers.Dense(32, "relu"), layers.BatchNormalization(momentum=0.8)]
    model = keras.Sequential([keras.Input((64,)), *hidden, layers.Dense(10, "softmax")])
    model.compile(keras.optimizers.Adam(0.01), "sparse_categorical_crossentropy", metrics=["accuracy"])
    return model


with fl.local_network(names, tokens=900) as network:
    network["North"].create_task("digits", fl.weights_of(build()), rounds=3, budget=900)
    result = network.train("digits", data, holdout=0.2, model=build)

print(result.scores)
predicted = result.model.predict(images[1500:], verbose=0)
print(f"accuracy on other images: {(predicted.argmax(axis=1) == labels[1500:]).mean():.2f}")
