"""Three hospitals train a logistic regression with masked updates, each through a Flower-style client."""

import numpy as np
from sklearn.datasets import load_breast_cancer
from sklearn.linear_model import SGDClassifier
from sklearn.metrics import log_loss

import fabric_fl as fl

x, y = load_breast_cancer(return_X_y=True)
x = (x - x.mean(axis=0)) / x.std(axis=0)


class Client:  # or a subclass of flwr.client.NumPyClient
    def __init__(self, x, y):
        self.training, self.held_out = (x[40:], y[40:]), (x[:40], y[:40])
        self.model = SGDClassifier(loss="log_loss", learning_rate="constant", eta0=0.01)
        self.model.classes_ = np.array([0, 1])

    def fit(self, parameters, config):
        """Train for one epoch from the given weights; return the new weights and the number of examples."""
        self.model.coef_, self.model.intercept_ = parameters
        self.model.partial_fit(*self.training)
        return [self.model.coef_, self.model.intercept_], len(self.training[1]), {}

    def evaluate(self, parameters, config):
        """Return the loss, the number of examples and the accuracy of the given weights on held-out data."""
        self.model.coef_, self.model.intercept_ = parameters
        x, y = self.held_out
        return log_loss(y, self.model.predict_proba(x)), len(y), {"accuracy": self.model.score(x, y)}


clients = {name: Client(x[n:450:3], y[n:450:3]) for n, name in enumerate(["North", "South", "East"])}
with fl.local_network(list(clients)) as network:
    initial = [np.zeros((1, 30)), np.zeros(1)]
    network["North"].create_task("cancer", fl.weights_of(initial), rounds=3)
    result = network.train("cancer", client=clients)

slopes, intercept = result.model
print(f"accuracy on other patients: {np.mean((x[450:] @ slopes[0] + intercept > 0) == y[450:]):.2f}")
