"""Masked rounds as files on the disk, with the clear updates beside them, for tests that compare sums."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

import numpy as np

from fabric_fl.aggregation import Blob, BlobFile, ModelBlob, RoundInputs, Tensors, UpdateHeader, UpdateInput, encode
from fabric_fl.aggregation.masking.keys import ROUND, MaskingKey
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, masked_blob
from fl_chaincode.training import mask_groups as groups

F = 20


@dataclass(frozen=True)
class Member:
    """A trainer of a masked task."""

    name: str
    key: MaskingKey
    num_examples: int


def members(count: int, examples: Iterable[int]) -> tuple[Member, ...]:
    numbered = enumerate(examples, start=1)
    return tuple(Member(f"Org{number}MSP", MaskingKey.generate(), weight) for number, weight in numbered)[:count]


@dataclass(frozen=True)
class MaskedRound:
    """What a round's members make of their updates, `[members, elements]` in their order."""

    task: str
    number: int
    members: tuple[Member, ...]
    groups: tuple[tuple[str, ...], ...]
    bound: int
    rule: Mapping[str, str | int]

    @classmethod
    def of(
        cls,
        members: Sequence[Member],
        count: int = 1,
        *,
        number: int = 1,
        bound: int = 1 << 24,
        rule: Mapping[str, str | int] | None = None,
    ) -> MaskedRound:
        dealt = groups.assign_groups("t1", [member.name for member in members], count)
        return cls("t1", number, tuple(members), dealt, bound, rule or {"rule": "none"})

    def weights(self) -> tuple[dict[str, int], ...]:
        weight = {member.name: member.num_examples for member in self.members}
        return tuple({name: weight[name] for name in group} for group in self.groups)

    def weighing(self, member: Member) -> UpdateWeighting:
        (group,) = (weights for weights in self.weights() if member.name in weights)
        return UpdateWeighting(member.num_examples, sum(group.values()), F, self.bound, self.rule)

    def mask(self, member: Member) -> PairMask:
        (group,) = (group for group in self.groups if member.name in group)
        others = {other.name: other.key.public for other in self.members if other.name in group and other is not member}
        secrets = member.key.secrets(ROUND, self.task, self.number, member.name, others)
        return PairMask.of(member.name, secrets)

    def inputs(self, folder: Path, deltas: np.ndarray, present: Iterable[str]) -> RoundInputs:
        """Write the masked updates of those who are present, and the model that they were made from."""
        wanted = set(present)
        base = _file(ModelBlob(Tensors.in_order([("k", np.zeros(deltas.shape[1], np.float32))])), folder / "model")
        updates = []
        for member, delta in zip(self.members, deltas, strict=True):
            if member.name in wanted:
                weighing = self.weighing(member)
                header = UpdateHeader(self.task, self.number, member.name, base.digest, member.num_examples, F)
                blob = masked_blob(header, weighing, Tensors.in_order([("k", delta)]), self.mask(member))
                file = _file(blob, folder / member.name)
                updates.append(UpdateInput(member.name, file.path, file.digest, file.size, member.num_examples))
        return RoundInputs(
            task=self.task,
            round=self.number,
            attempt=1,
            base=base.digest,
            model=base,
            state=None,
            updates=tuple(updates),
            f=F,
            bound=self.bound,
            max_examples=2**53 - 1,
            server={"step": "fedavg", "learning_rate": "1"},
            rule=self.rule,
            groups=self.weights(),
        )


def _file(blob: Blob, path: Path) -> BlobFile:
    """Write a blob without waiting for the disk."""
    data = encode(blob)
    path.write_bytes(data)
    return BlobFile(path, sha256(data).hexdigest(), len(data))
