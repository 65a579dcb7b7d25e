"""The law that a verdict agrees with its rows' column Best, and quotes their numbers."""

import re
from collections.abc import Iterator
from typing import Final

from consensus_bench.report.document.headline import headline
from consensus_bench.report.document.table import is_ranked, topic_table
from consensus_bench.report.model import Topic
from consensus_bench.report.ranking import verdict

NUMBER: Final = re.compile(r"\d[\d,.]*\d|\d")


def unquoted_numbers(topic: Topic) -> set[str]:
    """Return the numbers of the headline that its table lacks."""
    said = headline(topic)
    table = topic_table(topic)
    shown = {number for cells in (table.columns, *table.rows) for cell in cells for number in NUMBER.findall(cell)}
    return {*NUMBER.findall(" ".join([said.text, *said.details]))} - shown


def contradictions(topic: Topic) -> Iterator[str]:
    of_the_setup = NUMBER.findall(" ".join(row.phrase for row in topic.rows))  # as in "with 50 % reads"
    if missing := unquoted_numbers(topic) - {*of_the_setup}:
        yield f"the table lacks a quoted number: {topic.metric} {', '.join(sorted(missing))}"

    rows = [*filter(is_ranked, topic.deciding_rows)]
    if not rows:
        return
    whole = verdict(topic.deciding_rows)
    best = [verdict([row]) for row in rows]
    named = [{*each.winners} for each in best if each.winners]
    said = f"{topic.metric} {headline(topic).text}"
    if whole.winners and named and not any(names & {*whole.winners} for names in named):
        yield f"the rows name other winners: {said}"
    if whole.winners and all(each.kind == "tie" for each in best):
        yield f"a win rests on ties: {said}"
    if whole.kind == "trade-off" and len(named) < 2 and not any(each.kind == "trade-off" for each in best):
        yield f"a trade-off lacks two clear leads: {said}"
    if not whole.winners and len(named) == len(rows) and all(names == named[0] for names in named):
        yield f"the winners of every row do not win: {said}"
