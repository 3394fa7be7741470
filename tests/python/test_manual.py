"""The examples of the manual and the notebook run as printed."""

import pathlib
import re

import nbclient
import nbformat

ROOT = pathlib.Path(__file__).parents[2]


def examples(page):
    return re.findall(r"^```python\n(.*?)^```", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)


def test_examples_of_the_manual_run(start):
    # The others need a bucket or a cluster.
    scripts = [text for text in examples("README.md") + examples("docs/python.md") if "s3://" not in text]
    assert len(scripts) > 4
    process = start("\n".join(scripts))
    output = process.communicate(timeout=120)[0]
    assert process.returncode == 0, output
    assert output.startswith("[Row(id=1, $dist=0.006")


def test_notebook_runs():
    notebook = nbformat.read(ROOT / "examples/notebook.ipynb", 4)
    nbclient.execute(notebook, cwd=str(ROOT / "examples"), timeout=120)
    assert all(cell.execution_count for cell in notebook.cells if cell.cell_type == "code")
