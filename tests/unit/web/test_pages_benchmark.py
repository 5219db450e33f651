"""The benchmark of the pages runs."""

from bench import coordinator


def test_every_page_of_the_benchmark_is_served(monkeypatch, capsys):
    monkeypatch.setattr("sys.argv", ["coordinator", "2", "3"])
    monkeypatch.setattr(coordinator, "REPEATS", 1)

    coordinator.main()

    assert [line.split()[-1] for line in capsys.readouterr().out.splitlines()[2:]] == list(coordinator.paths(2))
