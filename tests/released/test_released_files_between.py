"""The tests of test_released_files.py, for the releases between the oldest and the newest."""

import pytest
from release_variants import FOLDERS
from test_released_files import *  # noqa: F403 -- its tests and fixtures, also those that are added later


@pytest.fixture(params=FOLDERS[1:-1], ids=lambda version: version.name)
def version(request):
    return request.param
