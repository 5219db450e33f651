"""Errors that keep a device from training, each with a remedy."""

from __future__ import annotations

_ADD = "`fabric-fl device add NAME --url URL --out FILE`"
REMEDIES = {
    "FL-DATA-FILE": "Name a table in a text file (CSV), or an .npz file with the arrays x and y.",
    "FL-DATA-TYPE": "Write the file with numpy.savez(file, x=features, y=labels).",
    "FL-DATA-SHAPE": "Prepare the data as the task's model takes it; its creator knows how.",
    "FL-DATA-NOT-FINITE": "Remove or fill in the missing and infinite values.",
    "FL-DATA-LABELS": "Number the classes from 0.",
    "FL-DATA-EMPTY": "Wait until the machine has recorded something.",
    "FL-DATA-HEADER": "Keep a row with the columns' names above the records.",
    "FL-DATA-INVALID": "Correct the file, or have it written as the task's schema says.",
    "FL-DATA-AMBIGUOUS": "Say which: --decimal point or --decimal comma.",
    "FL-MODEL-KIND": "Install the version of fabric-fl-device that fits your organisation's fabric-fl.",
    "FL-TRAIN-DIVERGED": "Scale the features, or ask the task's creator for a lower learning rate.",
    "FL-DEVICE-FILE": f"Copy the file here that {_ADD} has written.",
    "FL-DEVICE-REFUSED": f"Ask for a new file: {_ADD} writes one. The device may have been removed.",
}


class DeviceError(Exception):
    """A problem that keeps the device from training until an operator fixes it.

    Attributes:
        code: Stable identifier, the same as in the SDK.
        remedy: What to do about it.
    """

    def __init__(self, code: str, message: str, remedy: str | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.remedy = remedy or REMEDIES[code]

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"
