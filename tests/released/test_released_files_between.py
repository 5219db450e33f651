"""The tests of test_released_files.py, for the releases between the oldest and the newest."""

import pytest
from test_released_files import *  # noqa: F403 -- its tests and fixtures, also those that are added later
from versions import OLDEST_AND_NEWEST, VERSIONS


@pytest.fixture(params=[each for each in VERSIONS if each not in OLDEST_AND_NEWEST], ids=lambda version: version.name)
def version(request):
    return request.param
