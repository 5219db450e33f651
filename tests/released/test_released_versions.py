"""Every stored release is tested, and the contract's release rises when its source changes."""

import importlib.metadata
from pathlib import Path

from release_variants import RELEASES

from fl_chaincode.release import RELEASE, rules_digest


def test_the_tests_know_all_thirteen_stored_releases():
    stored = {path.parent.name for path in Path(__file__).parent.glob("*/network.tar.xz")}

    assert stored == set(RELEASES)
    assert len(RELEASES) == 13


def test_changed_rules_have_a_later_release_than_the_last_released_ones():
    released, digest = (0, 10, 0), "828744dca4263494f72ebd0b62991378e047b08404d56cbab4510bef58a28f19"
    now, package = (tuple(map(int, text.split("."))) for text in (RELEASE, importlib.metadata.version("fabric-fl")))

    assert released <= now <= package
    assert (now == released) == (rules_digest() == digest), (
        "RELEASE in chaincode/fl_chaincode/release.py must be later than the last release's if, and only if, the "
        "contract's source has changed. Set it to the coming version; every network must then upgrade its contract."
    )
