"""Define and parse the population that an analysis plan names: the patients or customers who are studied.

Only analyses of the same people can reveal something when their results are combined.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from itertools import count
from typing import Self

from fabric_fl.data.words import folded
from hlf.osutil.strictyaml import Field

_NAME = r"[^\x00-\x1f\x7f]{1,120}"
_ID = r"[\w-]{1,80}"


@dataclass(frozen=True)
class Population:
    """The patients, customers or other people whom one or more analyses study.

    Attributes:
        id: An ID that all analyses of these people share. It is derived from the name that the first analysis gave
            them.
        name: The display name, such as "Acute myeloid leukaemia".
    """

    id: str
    name: str

    @classmethod
    def named(cls, name: str, taken: Collection[str] = ()) -> Self:
        """Create a patient population whose ID is derived from `name`, ignoring capitals and punctuation.

        Args:
            name: The display name.
            taken: IDs of populations that are known to be other people, even if they have the same name. If the new ID
                would be one of them, a number is appended.
        """
        name = " ".join(name.split())[:120]
        stem = re.sub(r"[\W_]+", "-", folded(name))[:60].strip("-") or "patients"
        ids = (stem if number == 1 else f"{stem}-{number}" for number in count(1))
        return cls(next(each for each in ids if each not in taken), name)

    def to_json(self) -> dict[str, str]:
        """Return the population's ID and name as a JSON object for an analysis plan."""
        return {"id": self.id, "name": self.name}


def population_of(place: Field) -> Population:
    """Parse an analysis plan's `population` field, which is a name or a mapping with `id` and `name`."""
    meaning = "a name of up to 120 characters, such as Heart failure"
    if not place.is_mapping:
        return Population.named(place.word(rf"(?=.*\S){_NAME}", meaning))
    fields = place.mapping(("id", "name"))
    return Population(fields["id"].word(_ID, "an ID such as heart-failure"), fields["name"].word(_NAME, meaning))
