"""Check that the endorsement policy can be satisfied."""

from __future__ import annotations

from fabric_protos.common import policies_pb2
from fabric_protos.msp import msp_principal_pb2

from fabric_fl.network.consortium import Consortium
from fabric_fl.network.doctor.finding import Finding
from hlf.policydsl import PolicySyntaxError, parse

_REMEDY = "Correct endorsement in network/consortium.yaml; only peers of its organisations endorse."


def check_policy(consortium: Consortium) -> list[Finding]:
    """Return a finding unless all peers of all organisations together satisfy the endorsement policy.

    An identity counts once, as in Fabric: a policy that names one organisation twice needs two of its peers.
    """
    if consortium.endorsement in ("majority", "all", "any"):
        return []
    try:
        envelope = parse(consortium.endorsement)
    except PolicySyntaxError as error:
        return [Finding(f"the endorsement policy cannot be read: {error}", _REMEDY)]
    peers = [organisation.msp_id for organisation in consortium.organisations for _ in organisation.peers]
    if _is_satisfied(envelope.rule, list(envelope.identities), peers):
        return []
    return [Finding(f"no set of peers can meet the endorsement policy {consortium.endorsement}", _REMEDY)]


def _is_satisfied(
    rule: policies_pb2.SignaturePolicy, principals: list[msp_principal_pb2.MSPPrincipal], peers: list[str]
) -> bool:
    """Return whether `peers` satisfy a signature policy, as in Fabric's cauthdsl; remove those that were counted."""
    if rule.WhichOneof("Type") == "signed_by":
        role = msp_principal_pb2.MSPRole.FromString(principals[rule.signed_by].principal)
        endorses = role.role in (msp_principal_pb2.MSPRole.PEER, msp_principal_pb2.MSPRole.MEMBER)
        if not endorses or role.msp_identifier not in peers:
            return False
        peers.remove(role.msp_identifier)
        return True
    met = 0
    for inner in rule.n_out_of.rules:
        left = list(peers)
        if _is_satisfied(inner, principals, left):
            peers[:] = left
            met += 1
    return met >= int(rule.n_out_of.n)
