"""The notebook of the examples, from its first cell to its last, and what it shows on the way."""

import re
from pathlib import Path

import pytest

NOTEBOOK = Path(__file__).parents[2] / "examples" / "three_hospitals.ipynb"


@pytest.mark.filterwarnings("ignore")  # of Jupyter's own
@pytest.mark.timeout(300)
def test_the_notebook_runs_from_its_first_cell_to_its_last(tmp_path):
    import nbclient
    import nbformat

    notebook = nbformat.read(NOTEBOOK, as_version=4)
    assert not any(cell.get("outputs") for cell in notebook.cells)  # nobody commits what a run printed

    resources = {"metadata": {"path": str(tmp_path)}}
    nbclient.NotebookClient(notebook, timeout=120, kernel_name="python3", resources=resources).execute()

    shown = {cell.source: cell.outputs for cell in notebook.cells if cell.cell_type == "code"}

    def output(code: str) -> str:
        outputs = next(outputs for source, outputs in shown.items() if code in source)
        return "".join(output.get("text") or output.get("data", {}).get("text/plain", "") for output in outputs)

    assert "10/10" in output("network.train(")  # the bar
    assert "Result('diabetes', number=10" in output("network.train(")
    assert re.search(r"\nSouth +\d\.\d\d( +\d+)+\n", output("result.scores"))  # a late validator adds columns
    assert "Figure" in output("scores.plot(")
    assert "Figure" in output("me.plot(")
    assert "loss" in output("result.history")
    assert "held-out records: the global model" in output("me.compare(")
    assert "'yes'" in output("model.predict(")
