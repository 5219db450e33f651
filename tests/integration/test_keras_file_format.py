"""A `.keras` file is Keras's archive, whichever thread has imported Keras."""

import subprocess
import sys
import zipfile

import pytest

pytestmark = pytest.mark.tff

PROGRAM = """
from concurrent.futures import ThreadPoolExecutor

def built_in():
    from fabric_fl.learning.tff.runtime import tensorflow
    return build(tensorflow())

def own_code():
    import tensorflow as tf
    from fabric_fl.learning.own_code.models import weights_in
    return weights_in(build(tf)).model

def build(tf):
    return tf.keras.Sequential([tf.keras.layers.Dense(1, input_shape=(2,))])

model = ThreadPoolExecutor().submit({job}).result()
model.save("first.keras")
model.save("second.keras")
"""


@pytest.mark.parametrize("job", ["built_in", "own_code"])
def test_a_program_saves_archives_after_a_jobs_thread_has_imported_keras(job, tmp_path):
    subprocess.run([sys.executable, "-c", PROGRAM.format(job=job)], cwd=tmp_path, check=True)
    assert [zipfile.is_zipfile(tmp_path / f"{name}.keras") for name in ("first", "second")] == [True, True]
