"""Helpers for asserting on the values in a message without depending on the words between them."""

import re


def numbers(text: str) -> list[float]:
    """Return the numbers in ``text``, except those that are part of a name such as us-east-1 or p99."""
    found = re.findall(r"(?<![\w.,-])-?\d+(?:,\d{3})*(?:\.\d+)?(?!\w)", text)
    return [float(number.replace(",", "")) for number in found]


def in_order(*values: object) -> str:
    """Return a regular expression for a text that has these values in this order, each as a whole word."""
    patterns = []
    for text in map(str, values):
        before = r"(?<![\w.-])" if text[0].isalnum() else ""
        after = r"(?![\w-]|\.\d)" if text[-1].isalnum() else ""
        patterns.append(before + re.escape(text) + after)
    return "(?s)" + ".*".join(patterns)


def mentions(text: str, *values: object) -> bool:
    """Return whether ``text`` has these values in this order, each as a whole word."""
    return re.search(in_order(*values), text) is not None
