"""Packages that run as soon as somebody asks for what is in them, and not before."""

import sys
from contextlib import contextmanager

import pytest

from fabric_fl.learning.tff.lazy_import import called_later, postpone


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


def test_a_module_is_imported_without_the_packages_around_it(ran):
    from slow.part.light import half

    assert (half, ran) == (21, [])


def test_a_package_runs_once_when_it_is_asked_for_more(ran):
    import slow

    assert ran == []
    assert (slow.answer, slow.__version__, slow.part.answer) == (42, "7", 42)
    assert ran == ["slow.part", "slow"]


def test_who_looks_through_all_modules_runs_none(ran):
    assert not hasattr(sys.modules["slow"], "__wrapped__")
    assert ran == []


def test_what_a_package_lacks_is_an_attribute_error(ran):
    import slow

    with pytest.raises(AttributeError, match="'slow' has no attribute 'nothing'"):
        _ = slow.nothing


def test_a_package_that_is_not_installed_is_left_to_the_import(ran):
    postpone("slower", running=None)
    assert "slower" not in sys.modules


@pytest.fixture
def late(tmp_path, monkeypatch):
    """A module with two functions that is on disk and not imported."""
    (tmp_path / "late.py").write_text("def double(number): return 2 * number\ndef half(number): return number // 2\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield
    forget("late")


def test_a_function_is_there_before_its_module_and_imports_that_when_it_is_called(late):
    with called_later("late", "double"):
        from late import double
    assert "late" not in sys.modules
    assert double(21) == 42
    assert sys.modules["late"].double(4) == 8


def test_who_asks_for_more_meanwhile_gets_the_module_itself(late):
    with called_later("late", "double"):
        from late import half
    assert (half(84), sys.modules["late"].half) == (42, half)


def test_a_module_that_is_not_installed_stays_so():
    with called_later("later", "double"), pytest.raises(ImportError):
        import later  # noqa: F401
