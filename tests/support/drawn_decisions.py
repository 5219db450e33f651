"""Small decision problems, drawn at random, in which a rule's cost follows exactly from linear equations."""

from __future__ import annotations

import itertools

import numpy as np

DISCOUNT = 0.9
LOGGED_RULES = ("fixed", "mixed", "random")


class Problem:
    """A machine with four to seven degrees of wear, which can work, be serviced, and perhaps be patched."""

    def __init__(self, seed: int) -> None:
        self.random = random = np.random.default_rng(seed)
        self.size, self.actions = size, actions = int(random.integers(4, 8)), int(random.integers(2, 4))
        self.states = np.linspace(-1, 1, size)[:, np.newaxis]
        working = 1 + np.cumsum(random.exponential(random.uniform(0.4, 1.5), size))
        costs = [working, np.full(size, random.uniform(4, 12)), working + random.uniform(0.5, 3)]
        self.costs = np.stack(costs[:actions], axis=1)
        self.moves = np.zeros((size, actions, size))
        for wear in range(size):
            for action, goal in enumerate((min(wear + 1, size - 1), 0, max(wear - 1, 0))[:actions]):
                chance = random.uniform(0.7, 1) if action else random.uniform(0.3, 0.9)
                self.moves[wear, action, goal] += chance
                self.moves[wear, action, wear] += 1 - chance

    def chances(self, actions) -> np.ndarray:
        """Return the chances `[states, actions]` of a rule that takes one action in each state."""
        return np.eye(self.actions)[np.asarray(actions, int)]

    def cost(self, rule: np.ndarray) -> float:
        """Return the expected discounted cost of a new machine."""
        moves = np.einsum("sa,sat->st", rule, self.moves)
        return np.linalg.solve(np.eye(self.size) - DISCOUNT * moves, (rule * self.costs).sum(axis=1))[0]

    def logged_rule(self, kind: str) -> np.ndarray:
        """Draw the best rule or a wear limit, that rule with some random actions, or one that ignores the state."""
        if kind == "random":
            return np.tile(self.random.dirichlet([4] * self.actions), (self.size, 1))
        fixed = self.chances(np.arange(self.size) >= self.random.integers(1, self.size))
        if self.random.random() < 0.5:
            fixed = min(map(self.chances, itertools.product(range(self.actions), repeat=self.size)), key=self.cost)
        share = self.random.uniform(0.1, 0.5) if kind == "mixed" else 0
        return (1 - share) * fixed + share / self.actions

    def log(self, rule: np.ndarray, steps: int = 600) -> tuple[np.ndarray, ...]:
        """Return the log of machines that are each followed for 50 steps."""
        rows, wear = [], 0
        for step in range(1, steps + 1):
            action = self.random.choice(self.actions, p=rule[wear])
            following = self.random.choice(self.size, p=self.moves[wear, action])
            rows.append((self.states[wear], action, -self.costs[wear, action], self.states[following]))
            wear = following if step % 50 else 0
        return tuple(map(np.array, zip(*rows, strict=True)))
