"""Gives the data frame of a loaded study the ``plot`` of its result."""

from typing import Any, Final

from pandas.plotting import PlotAccessor

from consensus_bench.report.common.pages.folder import Analysis
from consensus_bench.report.frames import Frame

_OWN_KEYWORDS: Final = {"name", "colors", "labels", "protocols", "metric"}


class StudyPlotter(PlotAccessor):
    """Draws the study's chart, as in ``plot("conflict")``. A call that selects columns of the table goes to pandas."""

    def __init__(self, results: Frame, study: Analysis, varied: list[str]) -> None:
        super().__init__(results)
        self._study = study
        self._varied = varied
        self._results = results
        self._columns = {*results.columns}

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        draw = super().__call__ if self._is_for_pandas(arguments, keywords) else self._study.plot
        return draw(*arguments, **keywords)

    def _is_for_pandas(self, arguments: tuple[Any, ...], keywords: dict[str, Any]) -> bool:
        if keywords.keys() & _OWN_KEYWORDS:
            return "kind" in keywords  # a pie chart also takes colors and labels
        if not self._columns <= {*self._results.columns}:  # the user has reshaped the table in place
            return True

        x, y, *_ = (*arguments, "", "")
        y = keywords.get("y", "" if hasattr(y, "figure") else y)  # the second argument may be the study's ``ax``
        if keywords.keys() - {"ax", "y"} or not (isinstance(x, str) and isinstance(y, str)):
            return True
        return y in self._results or (x in self._results and x not in self._varied)
