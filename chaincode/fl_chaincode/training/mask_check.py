"""Rehearsals of secure aggregation: each member publishes masked zeros, whose sum must be zero.

Each pair of members derives its masks from a shared secret. A rehearsal's secrets are used for nothing else, so members
can publish them if the sum is not zero. A member whose values do not follow from its secrets has masked incorrectly. If
two members publish different secrets for their pair, one of them is wrong. The contract only stores these values.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from fl_chaincode import args
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import Masking, Rehearsal
from fl_chaincode.state import Writer
from fl_chaincode.training.masks import masked_task

ELEMENTS = 64
"""How many zeros are masked."""


@dataclass(frozen=True)
class RehearsalClaim:
    """The third argument of masks:Rehearse, which tests secure aggregation: ``{"masked":hex,"secrets":{msp:hex}}``.

    `masked` is a vector of zeros with the caller's masks added. `secrets` are the test's secrets that it shared with
    each other member; it sends them in a second call, if the members' vectors do not sum to zero.
    """

    masked: str
    secrets: Mapping[str, str] | None


def rehearsal_claim(what: str, text: str) -> RehearsalClaim:
    """Decode the JSON argument of a secure aggregation rehearsal: masked zeros and optional pairwise secrets."""
    with Fields.of(what, text) as fields:
        return RehearsalClaim(
            masked=fields.take("masked", args.elements_in_hex(ELEMENTS)),
            secrets=fields.mapping("secrets", args.msp_id, args.digest) if "secrets" in fields else None,
        )


def rehearse(state: Writer, caller: Caller, task_id: str, number: int, claim: RehearsalClaim) -> Rehearsal:
    """Publish the caller's part in a test of secure aggregation: a vector of zeros with its masks added.

    The masked zeros of all members should sum to zero. If they do not, each member calls again with the secrets that it
    shared with the others for this test, so that the faulty member can be found.
    """
    masked_task(state, task_id)
    if state.get(Masking, task_id, caller.msp_id) is None:
        raise FLError("FL-TRAINER-OUTSIDE", f"{caller.msp_id} has not joined task {task_id}")
    stored = state.get(Rehearsal, task_id, number, caller.msp_id)
    if stored is not None:
        has_other_secrets = None not in (stored.secrets, claim.secrets) and stored.secrets != claim.secrets
        if has_other_secrets or stored.masked != claim.masked:
            raise FLError("FL-CONFLICT", f"{caller.msp_id} has said something else in rehearsal {number}")
        if claim.secrets is None or stored.secrets is not None:
            return stored
    rehearsed = Rehearsal(task_id, number, caller.msp_id, claim.masked, claim.secrets)
    state.put(rehearsed)
    return rehearsed
