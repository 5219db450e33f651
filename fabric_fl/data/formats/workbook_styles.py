"""Read a workbook's formatting: number formats, and merged, hidden or struck-out cells.

python-calamine reads values only. The rest is collected in the pass that measures each sheet before it is loaded:
calamine reserves memory for every cell between the first and the last, so a small file could ask for any amount.
"""

from __future__ import annotations

import io
import posixpath
import re
import struct
import unicodedata
import zipfile
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache, partial
from pathlib import Path
from typing import IO
from xml.parsers import expat

from fabric_fl.data.formats.number_formats import formatted_number
from fabric_fl.data.parsing.currencies import is_currency, split_currency
from fabric_fl.data.parsing.units import is_common_unit

MAX_XML = 1 << 30  # bytes of a sheet when unpacked
_CHUNK = 1 << 20
_MAX_COLUMNS = 16_384
_TRUE = ("1", "true")
_BUILT_IN_FORMATS = {
    "1": "0",
    "2": "0.00",
    "3": "#,##0",
    "4": "#,##0.00",
    "9": "0%",
    "10": "0.00%",
    "11": "0.00E+00",
    "15": "d-mmm-yy",
    "16": "d-mmm",
    "17": "mmm-yy",
    "18": "h:mm AM/PM",
    "20": "h:mm",
    **dict.fromkeys(("37", "38", "41"), "#,##0_);(#,##0)"),
    **dict.fromkeys(("39", "40", "43"), "#,##0.00_);(#,##0.00)"),
}
"""Formats that a workbook names only by number. Those of short dates and currencies depend on the reader's country."""

_FORMULA = re.compile(
    rb"<(?:[a-z]+:)?c (?![^>]*\bt=[\"']str)[^>]{0,400}?\br=[\"']([A-Z]{1,3})[0-9]{1,7}[\"'][^>]{0,400}>\s*"
    rb"<(?:[a-z]+:)?f\b(?:[^>]*/>|[^>]*>[^<]*</(?:[a-z]+:)?f>)\s*"
    rb"(?:<(?:[a-z]+:)?v\s*/>|<(?:[a-z]+:)?v>(0?)</(?:[a-z]+:)?v>)?\s*</(?:[a-z]+:)?c>"
)
"""Matches a formula whose stored result is absent or 0, and captures its column and that 0. Skips text formulas."""
_UNUSUAL = tuple(
    map(
        re.compile,
        (rb'<c (?!r="[A-Z]{1,3}[0-9]{1,7}"(?: s="|(?: t="\w+")?/?>))', rb'<row(?! r="|B)', rb"<c>", rb":c[ >]"),
    )
)
"""Patterns for rows and cells that differ from the usual XML, in which the attribute `r` comes first, then `s`."""
_COLUMN, _ROW_NUMBER = re.compile(rb'<c r="([A-Z]+)'), re.compile(rb'<c r="[A-Z]+([0-9]+)')
_LAYOUT_TAG = re.compile(rb"<(col|mergeCell|row(?=[^>]*(?:hidden=.[1t]|ht=.0[\"']))) ([^>]*)>")
_ATTRIBUTE = re.compile(r"(\w+)=[\"']([^\"']*)")
_REFERENCE = re.compile(r"\$?([A-Z]{1,3})\$?([0-9]{1,7})")
_LITERAL = re.compile(r'"([^"]*)"|\\(.)|\[[^\]]*\]|[_*].')
_CURRENCY_TAG = re.compile(r"\[\$([^\]-]+)")  # [$€-407] has a currency and a locale, [$-407] only a locale.
_AFTER_NUMBER = re.compile(r"[-0-9.,' \u00a0\u202f]+([^0-9]{1,20})")

# records of .xls files, as Microsoft's specification [MS-XLS] numbers them
_BEGIN, _END, _BOUNDSHEET, _ROW, _COLINFO, _MERGECELLS, _MULRK = 0x809, 0x0A, 0x85, 0x208, 0x7D, 0xE5, 0xBD
_NUMBERS = frozenset((0x203, 0x27E, 0x06, _MULRK))  # Number, RK, Formula, and several RK in one record
_CELLS = _NUMBERS | {0xFD, 0x204, 0x205}  # also LabelSst, Label and BoolErr
_RECORD, _TAB = struct.Struct("<HH"), struct.Struct("<IBB")

Attributes = Mapping[str, str]
UnitOf = Callable[[str], str | None]


class TooLargeError(Exception):
    """A part of the workbook unpacks to more than `MAX_XML` bytes."""


@dataclass
class Appearance:
    """How one sheet looks. Rows and columns count from 0.

    Attributes:
        height: The number of rows up to the last cell.
        width: The number of columns up to the last cell.
        units: By column and by the unit that a number format shows, such as %, the rows of these cells.
        merged: The rows and the first column of each merged cell.
        hidden_rows: Rows that are hidden by hand or by a filter.
        hidden_columns: Columns that are hidden.
        struck: By row, the columns of the cells that are struck out.
        uncalculated: Columns that have formulas without a result.
    """

    height: int = 0
    width: int = 0
    units: dict[tuple[int, str], list[int]] = field(default_factory=lambda: defaultdict(list))
    merged: list[tuple[range, int]] = field(default_factory=list)
    hidden_rows: list[range] = field(default_factory=list)
    hidden_columns: set[int] = field(default_factory=set)
    struck: dict[int, list[int]] = field(default_factory=lambda: defaultdict(list))
    uncalculated: set[int] = field(default_factory=set)


def appearances(path: Path, most_cells: int, *, keeps_codes: bool = False) -> dict[str, Appearance]:
    """Return the size and formatting of each sheet of an .xlsx, .ods or .xls file, by sheet name.

    With `keeps_codes`, `Appearance.units` has each number format's whole code in place of its unit.

    Raises:
        TooLargeError: A sheet has more than `most_cells` cells, according to its own description.
        ValueError: The file is damaged. Errors of zipfile and expat mean the same.
    """
    unit_of: UnitOf = _special_code if keeps_codes else unit_of_format
    if not zipfile.is_zipfile(path):
        return _xls_appearances(path, unit_of)  # An .xls sheet has at most 65,536 rows of 256 cells.
    with zipfile.ZipFile(path) as archive:
        parts = {part.filename.lower(): part for part in archive.infolist()}
        if any(part.file_size > MAX_XML for name, part in parts.items() if name.endswith((".xml", ".bin"))):
            raise TooLargeError
        if "xl/workbook.bin" in parts:
            raise ValueError("a binary workbook")
        if "content.xml" in parts:
            document = (_OdsFormats if keeps_codes else _OdsDocument)(most_cells)
            with archive.open(parts["content.xml"]) as file:
                _parse_xml(file, document.start, document.end, document.text)
            return document.sheets
        sheets = _xlsx_appearances(archive, parts, unit_of)
    if any(sheet.height * sheet.width > most_cells for sheet in sheets.values()):
        raise TooLargeError
    return sheets


def _special_code(code: str) -> str | None:
    return None if code.lower() in ("", "general", "m/d/yy", "m/d/yy h:mm") else code  # The last two vary by country.


@lru_cache(1024)
def unit_of_format(code: str) -> str | None:
    """Return the unit that a number format shows: % for 0.0%, kg for 0.0 "kg", $ for $0; otherwise None."""
    first = code.partition(";")[0]
    if "%" in _LITERAL.sub("", first):
        return "%"
    if tag := _CURRENCY_TAG.search(first):
        return _without_currency_point(tag[1].strip())
    signs = (char for char in _LITERAL.sub("", first) if unicodedata.category(char) == "Sc")
    return _shown_unit("".join((*(quoted + escaped for quoted, escaped in _LITERAL.findall(first)), *signs)))


@lru_cache(1024)
def _shown_unit(text: str) -> str | None:
    """Return the text that a number format shows beside a number if it is a unit, such as "kg"; else None.

    The texts %, K and M do not count as units.
    """
    unit = _without_currency_point(text.strip())
    return unit if is_common_unit(unit) and unit.upper() not in ("%", "K", "M") else None


def _without_currency_point(unit: str) -> str:
    """Return "kr" for "kr.", as Danish formats write it, and any unit that is no currency as it is."""
    return unit.removesuffix(".") if is_currency(unit.removesuffix(".")) else unit


def _parse_xml(
    file: IO[bytes],
    start: Callable[[str, Attributes], None],
    end: Callable[[str], None] | None = None,
    text: Callable[[str], None] | None = None,
) -> None:
    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.StartElementHandler, parser.EndElementHandler, parser.CharacterDataHandler = start, end, text
    parser.ParseFile(file)


def _xlsx_appearances(
    archive: zipfile.ZipFile, parts: Mapping[str, zipfile.ZipInfo], unit_of: UnitOf
) -> dict[str, Appearance]:
    """Return the size and formatting of each sheet of an .xlsx archive, by sheet name."""

    def elements(name: str) -> list[tuple[str, Attributes]]:
        """Return the tag and attributes of each XML element in one part of a workbook; [] if it is absent."""
        tags: list[tuple[str, Attributes]] = []
        if name in parts:
            with archive.open(parts[name]) as file:
                _parse_xml(file, lambda tag, attributes: tags.append((_local_name(tag), attributes)))
        return tags

    book, styles = elements("xl/workbook.xml"), elements("xl/styles.xml")
    units, struck = _units_of_styles(styles, unit_of), _struck_styles(styles)
    targets = {each.get("Id"): each.get("Target", "") for _, each in elements("xl/_rels/workbook.xml.rels")}
    # Some programs store 0 as each formula's result, and ask the spreadsheet to recalculate on opening.
    zeros = any(attributes.get("fullCalcOnLoad") in _TRUE for _, attributes in book)
    sheets = {}
    for attributes in (attributes for tag, attributes in book if tag == "sheet"):
        target = targets.get(next((value for key, value in attributes.items() if _local_name(key) == "id"), ""), "")
        name = posixpath.normpath(posixpath.join("xl", target)).lstrip("/").lower()
        if (part := parts.get(name) or parts.get(target.lower())) is None:
            raise ValueError("a sheet is missing")
        sheets[attributes.get("name", "")] = _XlsxSheet(units, struck, zeros=zeros).read(partial(archive.open, part))
    return sheets


def _local_name(name: str) -> str:
    return name.rpartition(":")[2]


def _units_of_styles(elements: list[tuple[str, Attributes]], unit_of: UnitOf) -> dict[str, str]:
    formats, styles, section = dict(_BUILT_IN_FORMATS), [], ""
    for tag, attributes in elements:
        section = tag if tag in ("numFmts", "cellStyleXfs", "cellXfs", "dxfs") else section
        if (section, tag) == ("numFmts", "numFmt"):
            formats[attributes.get("numFmtId", "")] = attributes.get("formatCode", "")
        elif (section, tag) == ("cellXfs", "xf"):
            styles.append(attributes.get("numFmtId", ""))
    return {str(style): unit for style, code in enumerate(styles) if (unit := unit_of(formats.get(code, "")))}


def _struck_styles(elements: list[tuple[str, Attributes]]) -> set[str]:
    """Return the indices, as strings, of the .xlsx cell styles that have a strikethrough font."""
    fonts, struck, styles, section = 0, set(), [], ""
    for tag, attributes in elements:
        section = tag if tag in ("fonts", "cellStyleXfs", "cellXfs", "dxfs") else section
        if (section, tag) == ("fonts", "font"):
            fonts += 1
        elif (section, tag) == ("fonts", "strike") and attributes.get("val", "1") in _TRUE:
            struck.add(str(fonts - 1))
        elif (section, tag) == ("cellXfs", "xf"):
            styles.append(attributes.get("fontId", "0"))
    return {str(style) for style, font in enumerate(styles) if font in struck}


class _XlsxSheet:
    """Collect the appearance of a sheet from its XML.

    Regular expressions read the XML that spreadsheets write, several times faster than a parser. Any other XML goes
    through the parser.

    Args:
        units: By style, the unit that it shows.
        struck: The styles that strike a cell out.
        zeros: Whether a formula with the stored result 0 counts as uncalculated, like a formula without a result.
    """

    def __init__(self, units: Mapping[str, str], struck: Collection[str], *, zeros: bool) -> None:
        self._units, self._struck, self._zeros = units, struck, zeros
        self._styled = re.compile(b'<c r="([A-Z]+)([0-9]+)" s="(%s)"' % "|".join((*units, *struck)).encode())
        self._sheet = Appearance()
        self._row = self._column = -1

    def read(self, open_part: Callable[[], IO[bytes]]) -> Appearance:
        """Parse a sheet's XML, which `open_part` opens, and return the sheet's size and formatting."""
        uncalculated, is_usual = set[int](), True
        with open_part() as file:
            for text in _whole_rows(file):
                formulas = _FORMULA.findall(text) if b"<f" in text or b":f" in text else ()
                uncalculated |= {
                    _column_index(column.decode()) for column, result in formulas if self._zeros or not result
                }
                is_usual = is_usual and not any(pattern.search(text) for pattern in _UNUSUAL)
                if is_usual:
                    self._scan_with_regexes(text)
        if not is_usual:
            self._sheet, self._row = Appearance(), -1
            with open_part() as file:
                _parse_xml(file, lambda tag, attributes: self._handle_start_tag(_local_name(tag), attributes))
        self._sheet.uncalculated = uncalculated
        return self._sheet

    def _scan_with_regexes(self, text: bytes) -> None:
        """Record the size and formatting found in a chunk of the sheet's XML, using fast regular expressions."""
        sheet = self._sheet
        if columns := set(_COLUMN.findall(text)):
            sheet.width = max(sheet.width, *(_column_index(column.decode()) + 1 for column in columns))
            sheet.height = max(sheet.height, *map(int, set(_ROW_NUMBER.findall(text))))
        for column, row, style in self._styled.findall(text) if self._units or self._struck else ():
            self._record_cell_style(int(row) - 1, _column_index(column.decode()), style.decode())
        if any(word in text for word in (b"hidden=", b"<mergeCell ", b' ht="0"', b"<col ")):
            for tag, attributes in _LAYOUT_TAG.findall(text):
                self._handle_start_tag(tag.decode(), dict(_ATTRIBUTE.findall(attributes.decode(errors="replace"))))

    def _record_cell_style(self, row: int, column: int, style: str) -> None:
        if unit := self._units.get(style):
            self._sheet.units[column, unit].append(row)
        if style in self._struck:
            self._sheet.struck[row].append(column)

    def _handle_start_tag(self, tag: str, attributes: Attributes) -> None:
        """Record the size and formatting that an XML start tag declares for a cell, row, column or merged range."""
        sheet = self._sheet
        if tag == "c":
            place = _REFERENCE.fullmatch(attributes.get("r", ""))
            row, self._column = (int(place[2]) - 1, _column_index(place[1])) if place else (self._row, self._column + 1)
            sheet.height, sheet.width = max(sheet.height, row + 1), max(sheet.width, self._column + 1)
            self._record_cell_style(row, self._column, attributes.get("s", "0"))
        elif tag == "row":
            self._row, self._column = int(attributes.get("r", self._row + 2)) - 1, -1
            if attributes.get("hidden") in _TRUE or attributes.get("ht") == "0":
                sheet.hidden_rows.append(range(self._row, self._row + 1))
        elif tag == "col" and (attributes.get("hidden") in _TRUE or attributes.get("width") == "0"):
            first, last = (min(int(attributes.get(end, 1)), _MAX_COLUMNS) for end in ("min", "max"))
            sheet.hidden_columns.update(range(max(first - 1, 0), last))
        elif tag == "mergeCell" and len(ends := _REFERENCE.findall(attributes.get("ref", ""))) == 2:
            sheet.merged.append((range(int(ends[0][1]) - 1, int(ends[1][1])), _column_index(ends[0][0])))


def _whole_rows(file: IO[bytes]) -> Iterator[bytes]:
    """Yield the XML of a sheet in parts that end with a row, or at least with a tag."""
    rest = b""
    while chunk := file.read(_CHUNK):
        text = rest + chunk
        end = text.rfind(b"row>") + 4 if b"row>" in chunk else text.rfind(b">") + 1 or len(text)
        yield text[:end]
        rest = text[end:]
    yield rest


@lru_cache(_MAX_COLUMNS)
def _column_index(letters: str) -> int:
    number = 0
    for letter in letters:
        number = number * 26 + ord(letter) - 64
    return number - 1


class _OdsDocument:
    """XML handlers that collect an .ods file's appearance. One element may represent a million equal cells or rows."""

    def __init__(self, most_cells: int) -> None:
        self.sheets: dict[str, Appearance] = {}
        self._most_cells = most_cells
        self._sheet = Appearance()
        self._rows, self._columns = range(0), range(0)  # of the current row and cell
        self._declared = self._width = 0
        self._units: list[tuple[range, str]] = []  # of the current row
        self._is_number = False
        self._style = ""  # The style that is being defined.
        self._struck_styles = set[str]()
        self._struck_columns: list[range] = []  # Their cells are struck out unless they have another style.
        self._struck: list[range] = []  # of the current row

    def start(self, name: str, attributes: Attributes) -> None:
        """Handle an XML start tag of an .ods file: track the current row and column, and record their formatting."""
        if name in ("table:table-cell", "table:covered-table-cell"):
            self._start_cell(attributes)
        elif name == "table:table-row":
            self._rows = _repeated_range(self._rows.stop, attributes.get("table:number-rows-repeated", "1"))
            self._columns, self._width, self._units, self._struck = range(0), 0, [], []
            if attributes.get("table:visibility", "visible") != "visible":
                self._sheet.hidden_rows.append(self._rows)
        elif name == "table:table-column":
            columns = _repeated_range(self._declared, attributes.get("table:number-columns-repeated", "1"))
            self._declared = columns.stop
            if attributes.get("table:default-cell-style-name") in self._struck_styles:
                self._struck_columns.append(columns)
            if attributes.get("table:visibility", "visible") != "visible":
                self._sheet.hidden_columns.update(columns[:_MAX_COLUMNS] if columns.start < _MAX_COLUMNS else ())
        elif name == "table:table":
            self._sheet = self.sheets[attributes.get("table:name", "")] = Appearance()
            self._rows, self._declared, self._struck_columns = range(0), 0, []
        elif name == "style:style":
            self._style = attributes.get("style:name", "")
        elif name == "style:text-properties" and attributes.get("style:text-line-through-style", "none") != "none":
            self._struck_styles.add(self._style)

    def _start_cell(self, attributes: Attributes) -> None:
        """Handle a cell's start tag: record whether the cell is struck out, a percentage, or merged across rows."""
        self._columns = _repeated_range(self._columns.stop, attributes.get("table:number-columns-repeated", "1"))
        kind = attributes.get("office:value-type")
        currency = attributes.get("office:currency")
        self._is_number = kind in ("float", "currency") and not currency
        if kind is None:
            return
        self._width = self._columns.stop
        style = attributes.get("table:style-name")
        if style in self._struck_styles or (
            not style and any(self._columns[0] in some for some in self._struck_columns)
        ):
            self._struck.append(self._columns)
        if kind == "percentage" or currency:
            self._units.append((self._columns, currency or "%"))
        if spanned := attributes.get("table:number-rows-spanned"):
            self._sheet.merged.append((_repeated_range(self._rows.start, spanned), self._columns.start))

    def text(self, shown: str) -> None:
        """Handle a cell's displayed text: record the unit or currency beside its number, if there is one."""
        if not self._is_number or (shown[:1].isdigit() and shown[-1].isdigit()):
            return
        match = _AFTER_NUMBER.fullmatch(shown)
        if unit := (match and _shown_unit(match[1])) or split_currency(shown.casefold())[1].upper():
            self._units.append((self._columns, unit))

    def end(self, name: str) -> None:
        """Handle an XML end tag: after a row with values, update the sheet's size, units and struck-out cells."""
        if name == "table:table-row" and self._width:
            sheet = self._sheet
            sheet.height, sheet.width = self._rows.stop, max(sheet.width, self._width)
            if sheet.height * sheet.width > self._most_cells:
                raise TooLargeError
            for columns, unit in self._units:
                for column in columns:
                    sheet.units[column, unit] += self._rows
            for row in self._rows if self._struck else ():
                sheet.struck[row] = [column for some in self._struck for column in some]


class _OdsFormats(_OdsDocument):
    """XML handlers that collect number formats in place of units, each derived from the text that its cell shows."""

    _value: str | None = None
    _shown = ""

    def _start_cell(self, attributes: Attributes) -> None:
        count = len(self._units)
        super()._start_cell(attributes)
        del self._units[count:]
        self._value, self._shown = attributes.get("office:value"), ""

    def text(self, shown: str) -> None:
        """Handle a part of a cell's displayed text."""
        self._shown += shown

    def end(self, name: str) -> None:
        """Handle an XML end tag: after a number, record its format, under the decimal mark that is nearer its value."""
        if name == "office:annotation":
            self._shown = ""
        elif name == "table:table-cell" and self._value is not None:
            value = float(self._value)
            if readings := [each for mark in ".," if (each := formatted_number(self._shown.strip(), mark))]:
                self._units.append((self._columns, min(readings, key=lambda each: abs(each.value - value)).code))
        super().end(name)


def _repeated_range(start: int, count: str) -> range:
    """Return the indices of the rows or columns that an .ods element covers if it is repeated `count` times."""
    return range(start, start + max(1, int(count)))


def _xls_appearances(path: Path, unit_of: UnitOf) -> dict[str, Appearance]:
    """Return the size and formatting of each sheet of an .xls file, by sheet name.

    xlrd reads only the formats. The sheets' BIFF records are scanned directly, because xlrd would read all values
    again, and slowly.
    """
    import xlrd

    content, log = path.read_bytes(), io.StringIO()
    try:
        book = xlrd.open_workbook(file_contents=content, formatting_info=True, on_demand=True, logfile=log)
        document = xlrd.compdoc.CompDoc(content, logfile=log)
        stream = document.get_named_stream("Workbook") or document.get_named_stream("Book")
        formats = {key: unit_of(each.format_str or "") for key, each in book.format_map.items()}
        units = {index: unit for index, style in enumerate(book.xf_list) if (unit := formats.get(style.format_key))}
        fonts = {index for index, font in enumerate(book.font_list) if font.struck_out}
        struck = {index for index, style in enumerate(book.xf_list) if style.font_index in fonts}
        tabs = [_TAB.unpack_from(stream, at) for _, at, _ in _biff_records(stream, 0, {_BOUNDSHEET})]
        starts = [start for start, _, kind in tabs if kind == 0]  # others are charts and macros
        return {
            name: _xls_sheet_appearance(stream, at, units, struck)
            for name, at in zip(book.sheet_names(), starts, strict=True)
        }
    except Exception as error:  # xlrd raises errors of many kinds on a damaged file
        raise ValueError("not an .xls workbook") from error


def _biff_records(stream: bytes, at: int, kinds: Collection[int]) -> Iterator[tuple[int, int, int]]:
    """Yield (type, offset, size) of each BIFF record with a type in `kinds`, in the .xls substream at offset `at`."""
    depth, unpack = 0, _RECORD.unpack_from
    while True:
        kind, size = unpack(stream, at)
        at += 4 + size
        if kind in kinds:
            yield kind, at - size, size
        elif kind in (_BEGIN, _END) and not (depth := depth + (1 if kind == _BEGIN else -1)):
            return


def _xls_sheet_appearance(stream: bytes, start: int, units: Mapping[int, str], struck: Collection[int]) -> Appearance:
    """Return the units and the hidden, merged and struck-out cells that an .xls sheet's BIFF records declare."""
    sheet, cells = Appearance(), _CELLS if struck else _NUMBERS if units else ()
    for kind, at, size in _biff_records(stream, start, {_ROW, _COLINFO, _MERGECELLS, *cells}):
        if kind in _CELLS:
            words = _uint16_struct(size // 2 if kind == _MULRK else 4).unpack_from(stream, at)
            for column, style in enumerate(words[2:-1:3], words[1]):
                if style in units and kind in _NUMBERS:
                    sheet.units[column, units[style]].append(words[0])
                if style in struck:
                    sheet.struck[words[0]].append(column)
        elif kind == _ROW and stream[at + 12] & 0x20:
            row = _RECORD.unpack_from(stream, at)[0]
            sheet.hidden_rows.append(range(row, row + 1))
        elif kind == _COLINFO and stream[at + 8] & 1:
            first, last = _RECORD.unpack_from(stream, at)
            sheet.hidden_columns.update(range(first, last + 1))
        elif kind == _MERGECELLS:
            areas = struct.iter_unpack("<4H", stream[at + 2 : at + size])
            sheet.merged += [(range(top, bottom + 1), left) for top, bottom, left, _ in areas]
    return sheet


@lru_cache(512)
def _uint16_struct(count: int) -> struct.Struct:
    return struct.Struct(f"<{count}H")
