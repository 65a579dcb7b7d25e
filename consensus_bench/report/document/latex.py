"""Renders tables as LaTeX that fits one column of a two-column paper, or else both. They need the booktabs package."""

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from consensus_bench.inputs.notices import warn_once
from consensus_bench.report.document.blocks import Table

_COLUMN_PT: Final = 229
_PAGE_PT: Final = 469
"""The widths of LaTeX's article class with two columns. Those of ACM, IEEE and USENIX are a little larger."""
_FONT_PT: Final = 8
_GAP_PT: Final = 8
_INDENT_PT: Final = 8
_VALUES_IN_COLUMN: Final = 3
_VALUES_ON_PAGE: Final = 6
"""Further columns of values continue below, unless they fit as they are."""
_LABEL_WEIGHT: Final = 1.6
"""If text must wrap, a column of labels may be this many times as wide as one of values."""
_EMS: Final = dict.fromkeys(" ,.:;'!|[]fijlI", 0.34) | dict.fromkeys("()-rst", 0.43) | dict.fromkeys("MWm%@&→∞", 1.06)
"""Generous widths in Computer Modern, which is wider than the other usual fonts."""
_TEXT_COMMANDS: Final = {
    "\\": "backslash",
    "~": "asciitilde",
    "^": "asciicircum",
    "<": "less",
    ">": "greater",
    "|": "bar",
}
_MATH_COMMANDS: Final = {
    "µ": "mu", "μ": "mu", "≥": "geq", "≤": "leq", "±": "pm", "×": "times", "→": "to", "∞": "infty", "≈": "approx",
}  # fmt: skip
_GREEK_NAMES: Final = (
    "alpha beta gamma delta varepsilon epsilon zeta eta theta vartheta iota kappa lambda nu xi pi rho varsigma sigma "
    "tau upsilon varphi phi chi psi omega Gamma Delta Delta Theta Lambda Xi Pi Sigma Upsilon Phi Psi Omega Omega"
)
_GREEK: Final = dict(zip("αβγδεϵζηθϑικλνξπρςστυφϕχψωΓΔ\u2206ΘΛΞΠΣΥΦΨΩ\u2126", _GREEK_NAMES.split(), strict=True))
_LIKE_LATIN: Final = dict(zip("ΑΒΕΖΗΙΚΜΝΟΡΤΧο−", "ABEZHIKMNOPTXo-", strict=True))
_SYMBOLS: Final = _MATH_COMMANDS | _GREEK
_IN_MATH: Final = str.maketrans(_LIKE_LATIN | {char: f"{{\\{name}}}" for char, name in _SYMBOLS.items()})
_UNSUPPORTED: Final = re.compile("[«»ÐðÞþĄąĐđĘęĦħĮįĸĿŀŉŊŋŦŧŲųſ]|[^\\x00-\\u017fȘșȚț–—‘’“”…†‡•€™←]")
"""The characters that pdflatex rejects in its default font encoding."""
_ESCAPES: Final = str.maketrans(
    {char: f"\\{char}" for char in "&%$#_{}"}
    | {char: f"\\text{name}{{}}" for char, name in _TEXT_COMMANDS.items()}
    | {char: f"$\\{name}$" for char, name in _SYMBOLS.items()}
    | _LIKE_LATIN
    # At the start of a row, LaTeX would read [ and * as arguments of the previous row's line break.
    | {char: f"{{{char}}}" for char in "[*"}
)


class WithMath(str):
    """A text whose parts between dollar signs are LaTeX math, as in a user's ``--label``."""

    __slots__ = ()


def escaped(text: str, keep_math: bool = False) -> str:
    """Escape ``text`` for LaTeX, with ``keep_math`` only outside pairs of dollar signs."""
    text = re.sub(r'"([^"]*)"', r"“\1”", text)  # LaTeX prints " as a closing mark
    parts = text.split("$")
    if len(parts) % 2 == 0 or not keep_math:
        parts = [text]
    return "$".join(part.translate(_IN_MATH if number % 2 else _ESCAPES) for number, part in enumerate(parts))


def write_tex(path: Path, text: str) -> None:
    """Write a LaTeX file, and warn if pdflatex cannot typeset it."""
    path.write_text(text, encoding="utf-8")
    typeset = "".join(line for line in text.splitlines() if not line.startswith("%"))
    if _UNSUPPORTED.search(typeset):
        warn_once("a name has characters that pdflatex lacks by default: use LuaLaTeX with a font that has them")


def write_caption(folder: Path, stem: str, caption: str, labels: Mapping[str, str]) -> str:
    """Write the caption of the files ``stem``, with the math of ``labels``, and return its file's name."""
    text = escaped(caption)
    for label in labels.values():
        text = text.replace(escaped(label), escaped(label, keep_math=True))
    name = f"{stem}-caption.tex"
    write_tex(folder / name, f"\\caption{{{text}}}\n")
    return name


def needs_both_columns(table: Table) -> bool:
    """Whether ``table`` has more than three values in a row, and is too wide for one column."""
    values = [row[table.texts :] for row in (table.columns, *table.rows)]
    has_pairs = any(" / " in cell for row in values[1:] for cell in row)
    has_many = has_pairs or len(values[0]) > _VALUES_IN_COLUMN
    return has_many and _total(_natural_widths(table)) > _COLUMN_PT


def tabular(table: Table, comments: Iterable[str] = ()) -> str:
    """Render ``table`` with its best values in bold. A row with only a label is a heading. Long texts wrap."""
    is_wide = needs_both_columns(table)
    place = "Needs both columns of a page: put it in table*." if is_wide else "Fits one column of a page."
    lines = [f"% {' '.join(comment.split())}" for comment in (*comments, place)]
    lines.append(f"{{\\fontsize{{{_FONT_PT}}}{{10}}\\selectfont\\setlength{{\\tabcolsep}}{{{_GAP_PT / 2:g}pt}}%")
    blocks = ["\n".join(_block(table, shown, _PAGE_PT if is_wide else _COLUMN_PT)) for shown in _blocks(table)]
    return "\n".join([*lines, "\\par\\medskip\n".join(blocks) + "}\n"])


def _blocks(table: Table) -> list[list[int]]:
    """Divide the columns of values evenly among as many tables as they need. Each repeats the labels."""
    values = range(table.texts, len(table.columns))
    count = math.ceil(len(values) / _VALUES_ON_PAGE) if _total(_natural_widths(table)) > _PAGE_PT else 1
    size = math.ceil(len(values) / count)
    return [[*range(table.texts), *values[start : start + size]] for start in range(0, len(values), size)]


def _block(table: Table, shown: Sequence[int], limit: float) -> Iterator[str]:
    natural = _natural_widths(table)
    weights = [_LABEL_WEIGHT if column < table.texts else 1 for column in shown]
    widths = _narrowed([natural[column] for column in shown], weights, limit)
    sides = ["l" if column < table.texts else "r" for column in shown]

    def line(number: int, row: Sequence[str]) -> str:
        cells = (_cell(table, number, row, *each) for each in zip(shown, widths, sides, strict=True))
        return f"  {' & '.join(cells)} \\\\"

    yield f"\\begin{{tabular}}{{@{{}}{''.join(sides)}@{{}}}}"
    yield "  \\toprule"
    yield line(-1, table.columns)
    yield "  \\midrule"
    for number, row in enumerate(table.shown_rows):
        if any(row[1:]):
            yield line(number, row)
        else:
            yield f"  \\multicolumn{{{len(shown)}}}{{@{{}}l@{{}}}}{{{_cell(table, number, row, 0, limit, 'l')}}} \\\\"
    yield "  \\bottomrule"
    yield "\\end{tabular}"


def _cell(table: Table, number: int, row: Sequence[str], column: int, width: float, side: str) -> str:
    """Render a cell of ``row``, whose ``number`` is -1 for the headings."""
    text = row[column]
    is_math = isinstance(text, WithMath)
    if side == "r" and number >= 0:
        text = text.replace("~", "≈")
    indent = _indent(text)
    room = width - indent * _INDENT_PT
    pieces = table.marked(number, column, text.strip())

    def marked(piece: str, is_best: bool) -> str:
        return f"\\textbf{{{escaped(piece, is_math)}}}" if is_best else escaped(piece, is_math)

    if _width(text.strip(), is_math) <= room + 1e-6:
        return "\\quad " * indent + "".join(marked(*each) for each in pieces)

    lines: list[str] = []
    for piece, is_best in pieces:
        if piece == " / " and lines:
            lines[-1] += " /"
        else:
            lines += [marked(line, is_best) for line in _wrapped(piece.strip(), room, is_math)]
    stack = " \\\\ ".join(lines)
    place = "b" if number < 0 else "t"
    return "\\quad " * indent + f"\\begin{{tabular}}[{place}]{{@{{}}{side}@{{}}}}{stack}\\end{{tabular}}"


def _indent(text: str) -> int:
    return (len(text) - len(text.lstrip(" "))) // 2


def _width(text: str, is_math: bool = False) -> float:
    """Estimate the printed width in points."""
    if is_math:
        text = re.sub(r"[${}_^]|\\[,;]", "", re.sub(r"\\[a-zA-Z]+", "W", text))
    return _FONT_PT * sum(_EMS.get(char, 0.57 if char.islower() or char.isdigit() else 0.84) for char in text)


def _natural_widths(table: Table) -> list[float]:
    rows = [table.columns, *(row for row in table.shown_rows if any(row[1:]))]
    return [
        max(_width(cell.strip(), isinstance(cell, WithMath)) + _indent(cell) * _INDENT_PT for cell in column)
        for column in zip(*rows, strict=True)
    ]


def _total(widths: Sequence[float]) -> float:
    return sum(widths) + _GAP_PT * (len(widths) - 1)


def _narrowed(natural: Sequence[float], weights: Sequence[float], limit: float) -> list[float]:
    """Narrow the widest columns, relative to their ``weights``, until all fit into ``limit``."""
    for most in range(_PAGE_PT, 0, -1):
        widths = [min(width, most * weight) for width, weight in zip(natural, weights, strict=True)]
        if _total(widths) <= limit:
            break
    return widths


def _wrapped(text: str, width: float, is_math: bool) -> list[str]:
    """Break at spaces, hyphens and commas, within a number's interval, and within a word only if it is too long."""
    if _width(text, is_math) <= width:
        return [text]
    if is_math and re.match(r"\$\d", text):
        text = text.replace(" \\pm ", "$ $\\pm\\,").replace("\\;", "$ $").replace(", ", ",$ $")

    symbol = r"\$[^$]*\$|\S" if is_math else r"\S"
    before_unit = r"(?<=\d) (?=%|[mµ]?s\b)"
    lines = [""]
    for word in re.findall(rf"(?:{symbol}|{before_unit})+?(?:(?!{before_unit})\s+|$|(?<=[-_,])(?=[^\d\s]))", text):
        is_too_long = _width(word.strip(), is_math) > width
        for piece in re.findall(rf"(?:{symbol})\s*", word) if is_too_long else [word]:
            if lines[-1] and _width((lines[-1] + piece).strip(), is_math) > width:
                lines.append("")
            lines[-1] += piece
    return [line.strip() for line in lines]
