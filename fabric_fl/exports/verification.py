"""Check without a network whether the arrays in a file are a committed model."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509

from fabric_fl._text import count_of, listed
from fabric_fl.errors import FabricFLError
from fabric_fl.exports.model_file import CHECKABLE, DIGEST, NUMBER, PROOF, TASK, open_model_file, weights_file
from fabric_fl.exports.proof import Proof
from fabric_fl.ledger import LedgerFormatError
from fabric_fl.ledger.receipts import Endorsed, ReceiptError


@dataclass(frozen=True)
class ModelVerification:
    """The outcome of checking a model file.

    Attributes:
        failure: Why the file is not shown to be a committed model; empty if it is one. The other fields then are set.
        endorsed: The model's record, and who has signed it.
        roots: Each member's root certificates, by MSP ID.
        covered: Names of the file's arrays that make up the committed model.
        uncovered: Names of its other arrays, about which the ledger says nothing.
        others: Names of further files in the same archive or folder, about which the ledger says nothing either.
    """

    failure: str = ""
    endorsed: Endorsed | None = None
    roots: Mapping[str, tuple[x509.Certificate, ...]] = field(default_factory=dict)
    covered: tuple[str, ...] = ()
    uncovered: tuple[str, ...] = ()
    others: tuple[str, ...] = ()


def verify_model(
    path: Path, roots: Collection[x509.Certificate] | None = None, task: str | None = None
) -> ModelVerification:
    """Check a model file, or a folder of Hugging Face, against the proof that it carries. No code of it is run.

    Args:
        path: The file or folder.
        roots: The members' root certificates, from a source that you trust. Without them, the file's own are used, and
            anyone can found a network that signs a model.
        task: ID of the task to which the model must belong.

    Raises:
        FabricFLError: The file cannot be read, or its format cannot be checked (FL-MODEL-UNCHECKABLE).
    """
    file = weights_file(path)
    if file is None or file.suffix not in CHECKABLE:
        raise FabricFLError(
            f"the arrays of {path} cannot be checked, because it is not a .safetensors, .npz or .flmodel file, or a "
            "folder with one model.safetensors or adapter_model.safetensors",
            code="FL-MODEL-UNCHECKABLE",
            remedy="Ask a member for the same model as .npz or .safetensors.",
        )
    beside = sorted(each.name for each in path.iterdir() if each != file) if path.is_dir() else []
    try:
        return _verify(file, roots, task, beside)
    except (ReceiptError, LedgerFormatError) as error:
        return ModelVerification(error.message)
    except ValueError as error:
        return ModelVerification(f"the file is damaged: {str(error)[:200]}")
    except OSError as error:
        message, remedy = f"{file} cannot be read: {error.strerror}", "Check that you have permission to read it."
        raise FabricFLError(message, code="FL-MODEL-UNCHECKABLE", remedy=remedy) from error


def _verify(
    path: Path, trusted: Collection[x509.Certificate] | None, task: str | None, beside: list[str]
) -> ModelVerification:
    with open_model_file(path) as file:
        if PROOF not in file.label:
            raise ReceiptError("it carries no proof. Ask a member to export the model again")
        proof = Proof.from_text(file.label[PROOF])
        endorsed, roots = proof.receipt.check(), proof.receipt.root_certificates()
        if trusted is not None:
            _require_trusted(endorsed, roots, set(trusted))
        model = endorsed.model
        if task not in (None, model.task):
            raise ReceiptError(f"its proof is for a model of the task {model.task}, not {task}")
        if [file.label.get(key) for key in (TASK, NUMBER, DIGEST)] != [model.task, str(model.j), model.digest]:
            raise ReceiptError(f"its proof is for model {model.j} of {model.task}, but its label names another")
        covered = proof.covered(file, model.digest)
    uncovered = tuple(sorted(file.arrays.keys() - covered))
    return ModelVerification("", endorsed, roots, tuple(covered), uncovered, (*file.others, *beside))


def _require_trusted(
    endorsed: Endorsed, roots: Mapping[str, Collection[x509.Certificate]], trusted: set[x509.Certificate]
) -> None:
    """Raise `ReceiptError` unless all members have trusted roots, and more than half of these roots have signed.

    Signers are counted by their roots, against all trusted ones. The list of members is not signed, so one member could
    leave out the others, or claim their MSP IDs.
    """
    unknown = [msp_id for msp_id, own in roots.items() if trusted.isdisjoint(own)]
    unknown += [msp_id for msp_id, root in endorsed.signers.items() if root not in trusted]
    if unknown := list(dict.fromkeys(unknown)):
        subject = "certificate of {} is" if len(unknown) == 1 else "certificates of {} are"
        raise ReceiptError(f"the root {subject.format(listed(unknown))} not among those that you have given")
    signed = len(set(endorsed.signers.values()))
    if 2 * signed <= len(trusted):
        raise ReceiptError(
            f"peers under only {signed} of the {count_of(len(trusted), 'root certificate')} that you have given have "
            "signed, which is no majority. Give one root for each member, and none of orderers or guests"
        )
