"""Reads run folders and presents them as data frames, figures, HTML, Markdown and terminal output."""

from consensus_bench.report.compare.terminal import print_summary as print_summary
from consensus_bench.report.compare.write import write_comparison as write_comparison
from consensus_bench.report.compare.write import write_report as write_report
from consensus_bench.report.load import ComparisonFolder as ComparisonFolder
from consensus_bench.report.load import Run as Run
from consensus_bench.report.load import load as load
