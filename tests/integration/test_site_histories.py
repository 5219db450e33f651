"""Drawn histories of one site, in which it must send and keep nothing against its own decisions."""

import shutil

import pytest
from site_staff import HOME, Site, create_network, new_chain, work_in
from soaking import times

STEPS = ("declare", "approve", "analyse", "train", "add", "revoke", "forget", "withdraw", "back_up", "restore")
STEPS += ("lose_folder", "free")
STORIES = (
    ("back_up", "analyse", "add", "restore", "analyse"),
    ("back_up", "analyse", "add", "lose_folder", "analyse"),
    ("analyse", "back_up", "forget", "restore"),
    ("approve", "back_up", "withdraw", "restore", "train"),
    ("declare", "add", "declare", "revoke", "train", "analyse"),
)
"""Orders that chance alone would rarely give. A history has one of them, with drawn steps in between."""


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    return create_network(tmp_path_factory.mktemp("stopped") / HOME)


@pytest.fixture
def chain(stopped, tmp_path, monkeypatch):
    work_in(tmp_path, chain := new_chain(), monkeypatch)
    shutil.copytree(stopped, HOME)
    return chain


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(times(len(STORIES), 200)))
def test_a_site_sends_and_keeps_nothing_against_its_decisions_unless_it_has_said_why(seed, chain, monkeypatch):
    site = Site(seed, chain)
    site.watch_totals(monkeypatch)
    steps = list(STORIES[seed % len(STORIES)])
    for step in site.draw.choices(STEPS, k=3 if seed < len(STORIES) else 8):
        steps.insert(site.draw.randint(0, len(steps)), step)
    print(*steps)
    for step in steps:
        site.seen[step] += 1
        getattr(site, step)()
        site.judge_files()
    print(dict(site.seen))
