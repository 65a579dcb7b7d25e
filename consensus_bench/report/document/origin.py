"""The line by which every page names the project, its version and the command that made it."""

from html import escape
from pathlib import Path
from typing import Final

import msgspec

from consensus_bench.files.input_records import relative_name
from consensus_bench.files.shell import quoted
from consensus_bench.folder.other_releases import this_release

_PROJECT: Final = "consensus_bench"
_UNLINKED: Final = f'<p class="origin"><a>{_PROJECT}</a>'
ORIGIN_STYLE: Final = """\
p.origin { max-width: none; max-height: 4.2em; overflow-y: auto; overflow-wrap: anywhere; margin: 0 0 0.4rem; }
p.origin { font: 12px/1.4 system-ui, sans-serif; color: #56606a; }
p.origin a { font-weight: 600; color: inherit; }
p.origin code { font: inherit; }
@media screen and (max-width: 40rem) {
p.origin { white-space: nowrap; overflow-x: auto; scrollbar-width: none; margin-bottom: 0; }
}
@media (prefers-color-scheme: dark) { p.origin { color: #a3adb6; } }
@media print { p.origin { max-height: none; } }"""
"""A command of more than three lines, or one on a phone, scrolls, so that it does not push the answer away."""


class Origin(msgspec.Struct, frozen=True):
    """What made a page. It depends only on the release and the inputs, so equal inputs give equal pages.

    For a call from Python, ``command`` is the equivalent command line, or the function if there is none.
    """

    command: str = ""
    label: str = "To repeat"
    results_release: str = ""
    """The release that made the results, unless it is the one that writes the page."""

    @staticmethod
    def of_command(*arguments: str | Path, label: str = "To repeat") -> Origin:
        """Paths become relative, because a page may be passed on."""
        return Origin(quoted("consensus-bench", *(relative_name(str(each)) for each in arguments)), label)

    @staticmethod
    def of_function(name: str) -> Origin:
        return Origin(f"consensus_bench.{name}(...)", "From Python")

    @property
    def text(self) -> str:
        return f"{_PROJECT} {self._before_command()}{self.command}"

    @property
    def html(self) -> str:
        """A paragraph, which needs ``ORIGIN_STYLE``."""
        return f"{_UNLINKED} {escape(self._before_command())}<code>{escape(self.command)}</code></p>"

    def _before_command(self) -> str:
        words = this_release()
        if self.results_release:
            words += f", with results of {self.results_release}"
        return f"{words}. {self.label}: " if self.command else f"{words}."


UNKNOWN_ORIGIN: Final = Origin()


def with_home_link(page: str, address: str) -> str:
    """Link the project's name in ``page`` to ``address``. Pages have no link until a site gives them one."""
    return page.replace(_UNLINKED, f'<p class="origin"><a href="{escape(address)}">{_PROJECT}</a>')
