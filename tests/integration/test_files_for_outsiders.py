"""The writer of a model file or an audit export is told what else the file holds."""

import json
import zipfile

import pandas as pd

import fabric_fl as fl


def test_a_model_file_and_an_audit_export_say_what_else_they_hold(tmp_path, caplog):
    columns = [{"name": "viral_load", "kind": "number", "low": 0, "high": 99}, {"name": "ill", "kind": "yes-no"}]
    (schema := tmp_path / "schema.yaml").write_text(json.dumps({"columns": columns, "target": "ill"}))
    table = pd.DataFrame({"viral_load": range(60), "ill": ["yes", "no"] * 30})
    with fl.local_network(["North"]) as network, fl.connect(network["North"].profile) as me:
        me.create_task("study", {"kind": "numpy-mlp", "hidden": 0}, data=str(schema), rounds=1, masking=False)
        result = me.train("study", table)
        result.save(tmp_path / "model.npz")
        assert "also has" not in caplog.text
        result.save(tmp_path / "model.flmodel")
        me.export_audit("study", tmp_path / "audit.tar", blobs=False)

    with zipfile.ZipFile(tmp_path / "model.flmodel") as archive:
        assert any(b"counts" in archive.read(name) for name in archive.namelist())
    assert "The file also has the initial counts of each column." in caplog.text
    assert "the ledger's records of all other tasks" in caplog.text
