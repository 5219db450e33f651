"""Compile the main libraries of the demo and the README's jobs, by importing them once.

A job may be unable to store bytecode, as with PYTHONDONTWRITEBYTECODE, and would then compile TensorFlow at each start.
An installer can only compile all files, of which a job imports a small part.
"""

import subprocess
import sys

_PROGRAM = """
import gc, os, sys
gc.disable()
sys.dont_write_bytecode = False
import {}
os._exit(0)
"""
IMPORTS = (
    "tensorflow_federated, keras",
    "fabric_fl.sdk.local, sklearn.datasets, sklearn.linear_model",
)

if __name__ == "__main__":
    # A failed import is no error here: TensorFlow does not run everywhere, and a job that needs it says so.
    commands = ([sys.executable, "-c", _PROGRAM.format(modules)] for modules in IMPORTS)
    processes = [subprocess.Popen(command, stderr=subprocess.DEVNULL) for command in commands]
    for process in processes:
        process.wait()
