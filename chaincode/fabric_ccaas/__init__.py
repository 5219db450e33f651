"""The earlier name of `hlf.chaincode`: the same objects, for programs that were written with it."""

import sys
from importlib import import_module
from pkgutil import iter_modules

from hlf import chaincode, import_aliases
from hlf.chaincode import *  # noqa: F403 -- all that it exports, whatever that is

__all__ = chaincode.__all__

# Alias every submodule. Otherwise Python would load it again under this name, with different exception classes.
for _found in iter_modules(chaincode.__path__):
    _module = import_module(f"{chaincode.__name__}.{_found.name}")
    sys.modules[f"{__name__}.{_found.name}"] = _module
    globals().setdefault(_found.name, _module)

import_aliases.install({f"{__name__}.{name}": f"{chaincode.__name__}.{name}" for name in ("admission", "setting")})
