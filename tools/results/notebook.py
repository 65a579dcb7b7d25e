"""Execute the Jupytext sources in results/ and write each as a notebook."""

import argparse
import re
from base64 import b64decode, b64encode
from pathlib import Path
from tempfile import TemporaryDirectory

import jupytext
import nbformat
from nbclient import NotebookClient

from tools.results.compress import palette_png
from tools.results.pages import RESULTS


def _without_player(html: str) -> str:
    """Keep only a player's static diagram. Viewers do not run the scripts of a notebook that was saved elsewhere."""
    html = re.sub(r"(?s)<trace-player [^']*'[^']*'>(.*?)</trace-player><script>.*?</script>", r"\1", html)
    return html.replace("The step-through player needs JavaScript.", "Run this cell to get the step-through player.")


def execute(source: Path, target: Path) -> None:
    """Execute ``source`` in an empty folder. Fixed cell ids and no timings make the output reproducible."""
    notebook = jupytext.read(source)
    for number, cell in enumerate(notebook.cells):
        cell["id"] = f"cell-{number}"
    with TemporaryDirectory() as folder:
        NotebookClient(notebook, timeout=900, resources={"metadata": {"path": folder}}).execute()
    for cell in notebook.cells:
        cell.metadata.clear()
        for output in cell.get("outputs", ()):
            if png := output.get("data", {}).get("image/png"):
                output["data"]["image/png"] = b64encode(palette_png(b64decode(png))).decode()
            if html := output.get("data", {}).get("text/html"):
                output["data"]["text/html"] = _without_player(html)
    nbformat.write(notebook, target)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=sorted(path.stem for path in RESULTS.glob("*.py")))
    parser.add_argument("--out", type=Path, default=RESULTS, help="folder for the notebooks")
    arguments = parser.parse_args()
    for name in arguments.names:
        execute(RESULTS / f"{name}.py", arguments.out / f"{name}.ipynb")
