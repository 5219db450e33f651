"""Recognise unsupported file formats (Stata, SPSS, Feather and others) by content, and say how to export a CSV."""

from __future__ import annotations

import re
import zipfile
from pathlib import Path

from fabric_fl.data.errors import TableError

_SNIFFED_BYTES = 1 << 16
_PANDAS = "With Python: pandas.{read}({name!r}).to_csv('table.csv', index=False)."
# Without an encoding, pandas returns text as bytes, such as b'yes'.
_PANDAS_TEXT = "With Python: pandas.{{read}}({{name!r}}, encoding='{encoding}').to_csv('table.csv', index=False)."
_STATA = re.compile(rb"<stata_dta>|[\x69-\x73][\x01\x02]\x01\x00")
_IN_SAS = "In SAS: proc export data=NAME outfile='table.csv' dbms=csv; run; "
_SAS = bytes.fromhex("000000000000000000000000c2ea8160b31411cfbd92080009c7318c181f1011")
_SPSS_PORTABLE = re.compile(rb"(?s)(?:.{40})?ASCII SPSS PORT FILE|.{456,470}SPSSPORT")
"""Such a file begins with its name in five character sets, and a table of 256 characters."""
_ARFF = re.compile(rb"(?:\xef\xbb\xbf)?(?:\s*%[^\n\r]*[\n\r]+)*\s*@relation\s", re.IGNORECASE)
_HTML = re.compile(rb"\s*(?:<\?xml[^>]*>\s*)?(?:<!doctype html|<html|<table|<head|<meta)", re.IGNORECASE)
_JSON_LINES = re.compile(rb"(?:\xef\xbb\xbf)?\s*\{ *\"(?:[^\r\n]*\} *[\r\n]\s*\{|[^\r\n{]*\}\s*\Z)")
_SHEET_XML = re.compile(rb"urn:schemas-microsoft-com:office:spreadsheet")
_KINDS = (
    (_STATA, "a Stata file", "In Stata: export delimited using table.csv. " + _PANDAS, "read_stata"),
    (re.compile(rb"\$FL[23]"), "an SPSS file", "In SPSS: File, Save as, CSV. " + _PANDAS, "read_spss"),
    (_SPSS_PORTABLE, "an SPSS file", "In SPSS: File, Save as, CSV.", ""),
    (re.compile(re.escape(_SAS)), "a SAS file", _IN_SAS + _PANDAS_TEXT.format(encoding="infer"), "read_sas"),
    (
        re.compile(rb"HEADER RECORD\*{7}LIB"),
        "a SAS file",
        _IN_SAS + _PANDAS_TEXT.format(encoding="utf-8") + " If that stops at a letter such as ö, write cp1252 there.",
        "read_sas",
    ),
    (_ARFF, "an ARFF file of Weka", "In Weka's explorer: Save, as CSV. With R: foreign::read.arff and write.csv.", ""),
    (re.compile(rb"ARROW1|FEA1"), "a Feather file", _PANDAS, "read_feather"),
    (re.compile(rb"SQLite format 3\0"), "an SQLite database", "Pass a cursor after its query to the trainer.", ""),
    (
        re.compile(rb"RD[XA][23]\n|[XA]\n\0"),
        "an R data file",
        "In R: write.csv(table, 'table.csv', row.names=FALSE).",
        "",
    ),
    (
        re.compile(rb"\x1f\x8b|BZh|\xfd7zXZ"),
        "a compressed file",
        "Unpack it first. If R wrote it, use write.csv there.",
        "",
    ),
    (re.compile(rb"%PDF"), "a PDF document", "Ask for the table that it was made from, as CSV or .xlsx.", ""),
    (re.compile(rb"\{\\rtf"), "a text document", "Copy its table into a spreadsheet, and save that as CSV.", ""),
    (_JSON_LINES, "a JSON Lines file", _PANDAS.replace("!r}", "!r}, lines=True"), "read_json"),
    (re.compile(rb"(?:\xef\xbb\xbf)?\s*(?:\[\s*)?\{\s*\""), "a JSON file", _PANDAS, "read_json"),
    (_HTML, "a web page, despite its name", "Open it in a spreadsheet and save it as .xlsx or CSV.", ""),
)


def refuse_other_kinds(path: Path) -> None:
    """Reject a file in a known format that is not delimited text, a workbook or Parquet, and name that format.

    Raises:
        TableError: FL-DATA-KIND, with instructions for exporting a CSV file.
        OSError: The file cannot be read.
    """
    with path.open("rb") as file:
        start = file.read(_SNIFFED_BYTES)
    if start.startswith(b"PK\x03\x04"):
        _reject_unsupported_zip(path)
        return
    for pattern, name, remedy, read in _KINDS:
        if pattern.match(start):
            raise _unsupported_format_error(path, name, remedy.format(read=read, name=path.name))
    if _SHEET_XML.search(start[:4096]):
        raise _unsupported_format_error(
            path, "a workbook in the XML of Excel 2003", "Open it in a spreadsheet and save it as .xlsx."
        )


def holds_arrays(path: Path) -> bool:
    """Return whether a file is a NumPy .npy or .npz file, judging by its suffix or content.

    Raises:
        OSError: The file cannot be read.
    """
    with path.open("rb") as file:
        start = file.read(6)
    return (
        path.suffix.lower() in (".npz", ".npy")
        or start == b"\x93NUMPY"
        or (start.startswith(b"PK\x03\x04") and any(name.endswith(".npy") for name in _zip_member_names(path)))
    )


def _reject_unsupported_zip(path: Path) -> None:
    """Raise `TableError` if a ZIP file is a NumPy archive, a Word or Numbers document, or a zipped table."""
    names = _zip_member_names(path)
    if any(name.endswith(".npy") for name in names):
        raise _unsupported_format_error(
            path, "a file with numpy's arrays", "Give the trainer the arrays, or name the table itself."
        )
    if any(name.startswith("word/") for name in names):
        raise _unsupported_format_error(
            path, "a text document", "Copy its table into a spreadsheet, and save that as .xlsx."
        )
    if any(name.startswith("Index/") for name in names):
        raise _unsupported_format_error(path, "a document of Apple's Numbers", "In Numbers: File, Export to, CSV.")
    is_workbook = any(name in ("[Content_Types].xml", "content.xml") for name in names)
    if not is_workbook and any(name.lower().endswith((".csv", ".txt", ".tsv", ".xlsx", ".xls")) for name in names):
        raise _unsupported_format_error(path, "a ZIP archive", "Unpack it, and name the table in it.")


def _zip_member_names(path: Path) -> list[str]:
    try:
        with zipfile.ZipFile(path) as archive:
            return archive.namelist()
    except (zipfile.BadZipFile, OSError, ValueError):
        return []  # The workbook reader reports a damaged archive.


def _unsupported_format_error(path: Path, name: str, remedy: str) -> TableError:
    return TableError(
        f"{path.name} is {name}, and tables are read from CSV, workbooks and Parquet",
        code="FL-DATA-KIND",
        remedy=remedy,
    )
