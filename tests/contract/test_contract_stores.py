"""The addresses of blob stores."""

import pytest
from contract_scenario import ORG1, ORG2, Scenario


@pytest.fixture
def scenario() -> Scenario:
    return Scenario()


def test_an_address_remembers_those_that_it_replaces(scenario):
    scenario.call(ORG2, "stores:Publish", {"url": "https://b", "replaces": "http://a:8080"})
    scenario.call(ORG2, "stores:Publish", {"url": "s3://c/d"})
    scenario.call(ORG2, "stores:Publish", {"url": "https://b"})
    scenario.call(ORG1, "stores:Publish", {"url": "https://x"})

    assert scenario.read("stores:List") == [
        {"msp_id": ORG1, "url": "https://x", "former": [], "schema": 1},
        {"msp_id": ORG2, "url": "https://b", "former": ["http://a:8080", "s3://c/d"], "schema": 1},
    ]
    scenario.call(ORG2, "stores:Publish", {"url": "https://b", "replaces": "http://a:8080"})
    assert not scenario.wrote


def test_the_first_and_the_last_15_former_addresses_are_kept(scenario):
    for number in range(30):
        published = scenario.call(ORG1, "stores:Publish", {"url": f"https://{number}"})

    assert published["former"] == [f"https://{number}" for number in (0, *range(14, 29))]


@pytest.mark.parametrize(
    "url", ["https://user:secret@x", "https://x/?key=1", "/srv/blobs", "https://x\n", "https://" + "x" * 401]
)
def test_an_address_has_no_password_and_is_no_folder(scenario, url):
    scenario.refused("FL-ARGUMENT-INVALID", ORG1, "stores:Publish", {"url": url})
