"""Fabric's signature policy language: ``AND('Org1MSP.peer', OR('Org2MSP.peer', 'Org3MSP.admin'))``.

A policy is a tree of gates over principals ``MSP.ROLE``. AND and OR are shorthand for ``OutOf(n, …)``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from fabric_protos.common import policies_pb2
from fabric_protos.msp import msp_principal_pb2

ROLES = {
    "member": msp_principal_pb2.MSPRole.MEMBER,
    "admin": msp_principal_pb2.MSPRole.ADMIN,
    "client": msp_principal_pb2.MSPRole.CLIENT,
    "peer": msp_principal_pb2.MSPRole.PEER,
    "orderer": msp_principal_pb2.MSPRole.ORDERER,
}
_PRINCIPAL = re.compile(r"([A-Za-z0-9.-]+)\.(admin|member|client|peer|orderer)")
_TOKEN = re.compile(r"""\s*(?:([A-Za-z]+)|([0-9]+)|'([^']*)'|"([^"]*)"|([(),]))""")
_GATES = {
    spelling: gate
    for gate in ("and", "or", "outof")
    for spelling in (gate, gate.upper(), {"and": "And", "or": "Or", "outof": "OutOf"}[gate])
}
_MAX_DEPTH = 20
_MAX_LENGTH = 100_000


class PolicySyntaxError(ValueError):
    """A text that is not a signature policy."""


def parse(rule: str) -> policies_pb2.SignaturePolicyEnvelope:
    """Parse a signature policy such as `AND('Org1MSP.peer', 'Org2MSP.peer')` into its protobuf envelope.

    Raises:
        PolicySyntaxError: The text is not a policy.
    """
    if len(rule) > _MAX_LENGTH:
        raise PolicySyntaxError(f"a policy of {len(rule)} characters is too long")
    return _Parser(rule).envelope()


def to_string(envelope: policies_pb2.SignaturePolicyEnvelope) -> str:
    """Format a signature policy envelope as text in Fabric's policy language, the inverse of `parse`.

    Raises:
        ValueError: The policy has an empty gate or a principal that is not a role, which the language cannot express.
    """
    return _format_rule(envelope.rule, [_format_role_principal(principal) for principal in envelope.identities])


def role_principal(msp_id: str, role: str) -> msp_principal_pb2.MSPPrincipal:
    """Return the `MSPPrincipal` protobuf message for a role in an MSP, such as `Org1MSP.peer`."""
    return msp_principal_pb2.MSPPrincipal(
        principal_classification=msp_principal_pb2.MSPPrincipal.ROLE,
        principal=msp_principal_pb2.MSPRole(msp_identifier=msp_id, role=ROLES[role]).SerializeToString(),
    )


class _Parser:
    """A recursive descent parser of signature policies such as `AND('Org1MSP.peer', 'Org2MSP.peer')`.

    As in Fabric, the principals of a nested expression come before those of the enclosing one in the policy's list.
    """

    def __init__(self, rule: str) -> None:
        self._rule = rule
        self._tokens = _tokenize_policy(rule)
        self._principals: list[msp_principal_pb2.MSPPrincipal] = []

    def envelope(self) -> policies_pb2.SignaturePolicyEnvelope:
        """Parse the whole policy text, and return it as a `SignaturePolicyEnvelope`."""
        rule = self._parse_gate(next(self._tokens), 1)
        kind, text = next(self._tokens)
        if kind != "end":
            raise PolicySyntaxError(f"unexpected {text!r} after the policy {self._rule!r}")
        return policies_pb2.SignaturePolicyEnvelope(version=0, rule=rule, identities=self._principals)

    def _parse_gate(self, token: tuple[str, str], depth: int) -> policies_pb2.SignaturePolicy:
        """Parse one `AND(…)`, `OR(…)` or `OutOf(n, …)` expression into an n-out-of signature policy."""
        kind, text = token
        if kind != "word" or text not in _GATES:
            raise PolicySyntaxError(f"expected AND, OR or OutOf, found {text!r}")
        if depth > _MAX_DEPTH:
            raise PolicySyntaxError(f"gates nested more than {_MAX_DEPTH} deep")
        self._expect_punctuation("(")
        count = None
        if _GATES[text] == "outof":
            kind, number = next(self._tokens)
            if kind != "number":
                raise PolicySyntaxError(f"OutOf starts with a number, found {number!r}")
            count = int(number)
            self._expect_punctuation(",")
        items = list(self._parse_gate_arguments(depth))
        if count is None:
            count = len(items) if _GATES[text] == "and" else 1
        if count > len(items) + 1:  # As in Fabric, n + 1 out of n is allowed, although nothing satisfies it.
            raise PolicySyntaxError(f"invalid t-out-of-n predicate, t {count}, n {len(items)}")
        rules = [self._add_principal(item) if isinstance(item, str) else item for item in items]
        return policies_pb2.SignaturePolicy(n_out_of=policies_pb2.SignaturePolicy.NOutOf(n=count, rules=rules))

    def _parse_gate_arguments(self, depth: int) -> Iterator[str | policies_pb2.SignaturePolicy]:
        while True:
            token = next(self._tokens)
            yield token[1] if token[0] == "string" else self._parse_gate(token, depth + 1)
            kind, text = next(self._tokens)
            if (kind, text) == ("mark", ")"):
                return
            if (kind, text) != ("mark", ","):
                raise PolicySyntaxError(f"expected ',' or ')', found {text!r}")

    def _add_principal(self, text: str) -> policies_pb2.SignaturePolicy:
        match = _PRINCIPAL.fullmatch(text)
        if match is None:
            raise PolicySyntaxError(
                f"error parsing principal {text!r}: expected MSP.ROLE, with one of the roles {', '.join(ROLES)}"
            )
        self._principals.append(role_principal(match[1], match[2]))
        return policies_pb2.SignaturePolicy(signed_by=len(self._principals) - 1)

    def _expect_punctuation(self, mark: str) -> None:
        kind, text = next(self._tokens)
        if (kind, text) != ("mark", mark):
            raise PolicySyntaxError(f"expected {mark!r}, found {text!r}")


def _tokenize_policy(rule: str) -> Iterator[tuple[str, str]]:
    """Yield the (kind, text) tokens of a signature policy's text, followed by endless "end" tokens."""
    position = 0
    end = len(rule.rstrip())
    while position < end:
        match = _TOKEN.match(rule, position)
        if match is None:
            raise PolicySyntaxError(f"cannot read the policy at {rule[position : position + 20]!r}")
        position = match.end()
        word, number, single, double, mark = match.groups()
        if word is not None:
            yield "word", word
        elif number is not None:
            yield "number", number
        elif mark is not None:
            yield "mark", mark
        else:
            yield "string", single if single is not None else double
    while True:
        yield "end", "the end"


def _format_role_principal(principal: msp_principal_pb2.MSPPrincipal) -> str:
    if principal.principal_classification != msp_principal_pb2.MSPPrincipal.ROLE:
        raise ValueError("the policy language has words for roles only")
    role = msp_principal_pb2.MSPRole.FromString(principal.principal)
    names = {number: name for name, number in ROLES.items()}
    return f"'{role.msp_identifier}.{names[role.role]}'"


def _format_rule(rule: policies_pb2.SignaturePolicy, principals: list[str]) -> str:
    """Format a signature policy rule, recursively, as an `AND`, `OR` or `OutOf` expression or a single principal."""
    if rule.WhichOneof("Type") == "signed_by":
        principal: str = principals[rule.signed_by]
        return principal
    gate = rule.n_out_of
    if not gate.rules:
        raise ValueError("the policy language cannot express an empty gate")
    inner = ", ".join(_format_rule(each, principals) for each in gate.rules)
    if gate.n == len(gate.rules):
        return f"AND({inner})"
    return f"OR({inner})" if gate.n == 1 else f"OutOf({gate.n}, {inner})"
