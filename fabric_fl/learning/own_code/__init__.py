"""Support for tasks that share only a model's weights, while each organisation trains with its own code."""
