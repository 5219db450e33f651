"""Errors of the client for Fabric CA."""

from __future__ import annotations

from hlf.errors import FabricError


class CAError(FabricError):
    """The CA rejected the request.

    Attributes:
        number: Fabric CA's own error code.
    """

    code = "FL-CA-REFUSED"
    remedy = "The CA's log has more details."

    def __init__(self, message: str, *, number: int = 0) -> None:
        code, remedy = _REFUSALS.get(number, (None, None))
        super().__init__(message, code=code, remedy=remedy)
        self.number = number


class CAUnavailable(FabricError):  # noqa: N818 -- names the CA's state
    """The CA does not answer, or the server at its URL is not a Fabric CA."""

    code = "FL-CA-UNAVAILABLE"
    remedy = "Check that the CA runs, and that the profile's url and tlsCACerts are its own."


class CAMissing(FabricError):  # noqa: N818 -- names the problem
    """The Fabric CA client library, fabric-sdk-py, is not installed."""

    code = "FL-CA-EXTRA"
    remedy = "Install fabric-sdk-py."


_AUTHENTICATION = "FL-CA-AUTHENTICATION"
"""The CA does not accept the secret or the certificate."""
_AUTHORIZATION = "FL-CA-AUTHORIZATION"
"""The CA does not allow this identity to make the request."""
_LOCKED = "FL-CA-LOCKED"
"""The CA has locked the identity."""
_REGISTERED = "FL-CA-REGISTERED"
"""The CA has already registered an identity with this enrolment ID."""
# The code and remedy for each of Fabric CA's error numbers. Other numbers get the defaults of `CAError`.
_REFUSALS: dict[int, tuple[str | None, str | None]] = {
    20: (_AUTHENTICATION, "Check enrolment id and secret, or whether the certificate is expired or revoked."),
    71: (_AUTHORIZATION, "Ask a registrar with the role, affiliation and attributes that this requires."),
    73: (_LOCKED, "Too many wrong secrets: a registrar must set a new one."),
    74: (_REGISTERED, "The identity exists already: enrol it, or choose another id."),
}
