"""Update the figures in README.md, and in the pages that continue it, from results/."""

from io import StringIO

from rich.console import Console

from consensus_bench.report.compare.terminal import print_summary
from consensus_bench.report.comparison_folder import load
from tools.results.accuracy import table_by_system
from tools.results.findings import further_findings, main_findings
from tools.results.pages import RESULTS, ROOT, replace_block
from tools.results.trust import trust_section, trust_summary
from tools.results.validation import write_pooled


def _scorecard() -> str:
    text = StringIO()
    print_summary(RESULTS / "reference", Console(file=text, soft_wrap=True, width=80))
    return "\n".join(["```", *map(str.rstrip, text.getvalue().rstrip().splitlines()), "```"])


def blocks() -> dict[str, dict[str, str]]:
    """Return the generated texts, by the path of their page and the name of their block."""
    run = load(RESULTS / "reference")
    return {
        "README.md": {"findings": main_findings(run), "accuracy": trust_summary()},
        "docs/guide/tutorial.md": {"scorecard": _scorecard()},
        "docs/guide/findings.md": {"findings": further_findings(run)},
        "docs/guide/trust.md": {"trust": trust_section()},
        "docs/internals/validation.md": {"accuracy": table_by_system()},
    }


if __name__ == "__main__":
    for page, texts in blocks().items():
        for name, text in texts.items():
            replace_block(ROOT / page, name, text)
    write_pooled(ROOT)
