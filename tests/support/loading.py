"""All modules and classes of a package, so that a test does not depend on what earlier tests have imported."""

import importlib
import pkgutil
import re

# Importing these starts TensorFlow or a program, or needs PyTorch or Flower.
_LEFT_OUT = re.compile(r"\.tff|\.flower\.(?!errors)|__main__|examples\.data\.take_part")


def modules_of(package):
    """Import and return all modules in a package and below it."""
    names = [module.name for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}.")]
    return [importlib.import_module(name) for name in names if not _LEFT_OUT.search(name)]


def subclasses(base, *packages):
    """Return all classes that the packages derive from `base`, directly or not."""
    ours = {module.__name__ for package in packages for module in (package, *modules_of(package))}
    return list(dict.fromkeys(each for each in _below(base) if each.__module__ in ours))


def _below(base):
    return [each for direct in base.__subclasses__() for each in (direct, *_below(direct))]
