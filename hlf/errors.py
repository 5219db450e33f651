"""`FabricError`, the base class of all expected errors, with a stable code and a remedy."""

from __future__ import annotations

from hlf.osutil.harmless_text import harmless


class FabricError(Exception):
    """Base class of the errors that this project raises deliberately.

    Attributes:
        code: Stable identifier of the error. Each subclass has its own, and an instance may set a more specific one.
        remedy: Advice for the person who sees the error. It is also the last line of a traceback.
    """

    code: str = "FL-ERROR"
    remedy: str = "Read the message; the log of the process says more."

    def __init__(self, message: str, *, code: str | None = None, remedy: str | None = None) -> None:
        # It may quote another organisation's text. A user's own trainer may also pass an exception.
        message = harmless(message) if isinstance(message, str) else message
        super().__init__(message)
        self.message = message
        if code is not None:
            self.code = code
        if remedy is not None:
            self.remedy = harmless(remedy)
        self.add_note(self.remedy)

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"
