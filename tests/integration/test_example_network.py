"""An example's folder keeps its network, and a later example replaces only one that has not been used since."""

from click.testing import CliRunner

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.cli import main
from fabric_fl.cli.examples.run import network_in


def run_example(home, name):
    with network_in(home, 1, lambda _: None, keep=True), fl.connect(home / ".network/org1") as me:
        assert not me.ledger.participants()
        me.ledger.register(name)


def test_the_kept_network_has_the_last_examples_ledger_and_is_not_replaced_after_use(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run_example(tmp_path, "First")
    run_example(tmp_path, "Second")
    try:
        assert CliRunner().invoke(main, ["network", "up"]).exit_code == 0
        with fl.connect(tmp_path / ".network/org1") as me:
            assert [each.name for each in me.ledger.participants()] == ["Second"]
    finally:
        network.down(tmp_path / ".network")

    (tmp_path / "schema.yaml").write_text("mine")
    refused = CliRunner().invoke(main, ["example", "hospital", "--home", str(tmp_path)])
    assert "there is a network" in refused.stderr
    assert (tmp_path / "schema.yaml").read_text() == "mine"
