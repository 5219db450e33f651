"""The ways in which honest members differ in their training, and in what they count."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np


@dataclass(frozen=True)
class Habits:
    """How one member trains in every round.

    Attributes:
        steps: The number of its steps; None if it trains `epochs`.
        optimiser: `SGD`, `momentum` or `Adam`.
        rate: Its learning rate, as a multiple of the optimiser's usual one.
        counts: What it reports as its number of examples: its `records`, its `batches` in an epoch, the records that
            it has `processed` in all steps, or `one`.
    """

    batch_size: int = 16
    epochs: int = 1
    steps: int | None = None
    optimiser: str = "SGD"
    rate: float = 1
    counts: str = "records"

    @classmethod
    def draw(cls, random: np.random.Generator) -> Habits:
        """Return habits of which each is drawn independently."""
        return cls(
            batch_size=int(random.choice([16, 32, 64, 128, 512])),
            epochs=int(random.choice([1, 2, 5])),
            steps=int(random.choice([10, 30])) if random.random() < 0.25 else None,
            optimiser=str(random.choice(["SGD", "momentum", "Adam"])),
            rate=3 ** random.uniform(-1, 1),
            counts=str(random.choice(["records", "batches", "processed", "one"], p=[0.55, 0.15, 0.15, 0.15])),
        )

    def batches(self, records: int) -> int:
        """Return the number of batches in an epoch on so many records."""
        return -(-records // self.batch_size)

    def steps_on(self, records: int) -> int:
        """Return the number of steps in a round on so many records."""
        return self.steps or self.epochs * self.batches(records)

    def examples(self, records: int) -> int:
        """Return the number of examples that a member with so many records reports."""
        processed = records * self.steps_on(records) // self.batches(records)
        return {"records": records, "batches": self.batches(records), "processed": processed, "one": 1}[self.counts]
