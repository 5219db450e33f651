"""Without npm's registry the Node tests are skipped, and an incomplete installation is never used."""

import json
import os

import node_programs
import pytest

NPM = """#!/bin/sh
[ "$1" = ci ] || { [ "$REGISTRY" ] || echo "npm error code ENOTFOUND" >&2; exit; }
mkdir -p node_modules/a
[ "$REGISTRY" != works ] || touch node_modules/a/package.json
"""


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Install with an npm that exits with 0 whatever happens, as version 10.8 does."""
    (tmp_path / "npm").write_text(NPM)
    (tmp_path / "npm").chmod(0o755)
    (tmp_path / "package.json").write_text("{}")
    packages = {"": {}, "node_modules/a": {}, "node_modules/b": {"optional": True}}
    (tmp_path / "package-lock.json").write_text(json.dumps({"packages": packages}))
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(node_programs, "_has_registry", node_programs._has_registry.__wrapped__)

    def with_registry(state):
        monkeypatch.setenv("REGISTRY", state)
        return node_programs.node_environment(tmp_path, "the program")["NODE_PATH"]

    return with_registry


def test_nothing_is_marked_as_installed_until_the_packages_are_there(install, tmp_path):
    with pytest.raises(pytest.skip.Exception, match="npm does not reach its registry: the program was not tried"):
        install("")
    with pytest.raises(AssertionError, match="npm has not installed all packages"):
        install("breaks off")
    assert list(tmp_path.rglob("installed")) == []

    assert install("works") == install("")


def test_an_empty_folder_that_is_marked_as_installed_is_installed_again(install, tmp_path):
    package = tmp_path / install("works") / "a/package.json"
    package.unlink()

    install("works")

    assert package.exists()
