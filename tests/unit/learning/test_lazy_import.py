"""Lazy imports: a package's `__init__` runs only when one of its attributes is used."""

import sys
from contextlib import contextmanager

import pytest

from fabric_fl.learning.tff.lazy_import import postpone, stub_module


@pytest.fixture
def ran(tmp_path, monkeypatch):
    """A package `slow` with a module `slow.part.light`; the list tells which of its packages have run."""
    (tmp_path / "slow" / "part").mkdir(parents=True)
    (tmp_path / "slow" / "__init__.py").write_text("from slow.part import answer\n__version__ = '7'\n")
    (tmp_path / "slow" / "part" / "__init__.py").write_text("from slow.part.light import half\nanswer = 2 * half\n")
    (tmp_path / "slow" / "part" / "light.py").write_text("half = 21\n")
    monkeypatch.syspath_prepend(tmp_path)
    listed = []

    @contextmanager
    def running(package):
        yield
        listed.append(package.__name__)

    postpone("slow", "slow.part", running=running)
    yield listed
    forget("slow")


def forget(package):
    for name in [name for name in sys.modules if name.partition(".")[0] == package]:
        del sys.modules[name]


def test_submodule_is_imported_without_running_its_packages(ran):
    from slow.part.light import half

    assert (half, ran) == (21, [])


def test_package_runs_once_on_first_attribute_access(ran):
    import slow

    assert ran == []
    assert (slow.answer, slow.__version__, slow.part.answer) == (42, "7", 42)
    assert ran == ["slow.part", "slow"]


def test_dunder_lookup_does_not_run_a_postponed_package(ran):
    assert not hasattr(sys.modules["slow"], "__wrapped__")
    assert ran == []


def test_missing_attribute_of_a_postponed_package_raises_attribute_error(ran):
    import slow

    with pytest.raises(AttributeError, match="'slow' has no attribute 'nothing'"):
        _ = slow.nothing


def test_postpone_ignores_a_package_that_is_not_installed(ran):
    postpone("slower", running=None)
    assert "slower" not in sys.modules


@pytest.fixture
def late(tmp_path, monkeypatch):
    """A module with two functions that is on disk and not imported."""
    (tmp_path / "late.py").write_text("def double(number): return 2 * number\ndef half(number): return number // 2\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield
    forget("late")


def test_deferred_function_imports_its_module_on_the_first_call(late):
    with stub_module("late", "double"):
        from late import double
    assert "late" not in sys.modules
    assert double(21) == 42
    assert sys.modules["late"].double(4) == 8


def test_importing_another_name_loads_the_deferred_module(late):
    with stub_module("late", "double"):
        from late import half
    assert (half(84), sys.modules["late"].half) == (42, half)


def test_deferred_import_of_a_missing_module_raises_import_error():
    with stub_module("later", "double"), pytest.raises(ImportError):
        import later  # noqa: F401
