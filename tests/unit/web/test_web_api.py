"""The JSON API answers valid and invalid requests as its OpenAPI description says."""

import json
import urllib.parse

import jsonschema
import pytest
from contract.contract_scenario import ORG1, ORG2, TASK, Scenario
from hypothesis import given, settings
from hypothesis import strategies as st
from mirrored import RecordedLedger
from served_pages import ATTRIBUTES, ServedPages

from hlf.devnet.identity import Organization

KNOWN = st.sampled_from([TASK, ORG1, ORG2, "1", "2", "0", "-1", "99999999", "100000000", "9" * 40, "1.0", "0-0", "5-1"])
ANY = st.text(min_size=1, max_size=60) | KNOWN


class RecordedScenario(Scenario):
    """A played task whose blocks are kept."""

    LEDGER = RecordedLedger


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    scenario = RecordedScenario()
    scenario.create(budget=300)
    scenario.play(1)
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path_factory.mktemp("pages"), organisation) as served:
        yield served


@pytest.fixture(scope="module")
def description(pages):
    return pages.get("/api/v1/openapi.json").json


def operations(description):
    return [
        (path, method, operation)
        for path, methods in description["paths"].items()
        for method, operation in methods.items()
        if "text/event-stream" not in operation["responses"]["200"]["content"]  # it has no end
    ]


def request(draw, description):
    """Return an operation, its address with parameters that may fit, and a body."""
    known = operations(description)  # too long for a strategy, which would print it
    path, method, operation = known[draw(st.integers(0, len(known) - 1))]
    query = {}
    for parameter in operation.get("parameters", ()):
        value = draw(ANY)
        if parameter["in"] == "path":
            path = path.replace(f"{{{parameter['name']}}}", urllib.parse.quote(value, safe=""))
        elif draw(st.booleans()):
            query[parameter["name"]] = value
    fields = st.dictionaries(st.text(max_size=9), st.text(max_size=9) | st.integers())
    body = json.dumps(draw(fields)) if "requestBody" in operation else None
    return operation, method.upper(), f"/api/v1{path}?{urllib.parse.urlencode(query)}", body


def test_every_request_is_answered_as_described(pages, description):
    @settings(max_examples=100, deadline=None, derandomize=True)
    @given(data=st.data())
    def check(data):
        assert_as_described(pages, description, *request(data.draw, description))

    check()
    for path in ("/questions", "/questions/{task}"):
        operation = description["paths"][path]["get"]
        assert_as_described(pages, description, operation, "GET", "/api/v1" + path.format(task="t1"), None)


def assert_as_described(pages, description, operation, method, address, body):
    answer = pages.ask(method, address, body, Content_Type="application/json")

    assert answer.status < 500, answer.text
    described = operation["responses"].get(str(answer.status))
    if described is not None:
        schema = described["content"]["application/json"]["schema"]
        jsonschema.Draft202012Validator(schema | {"components": description["components"]}).validate(answer.json)
    else:
        assert answer.status in (400, 405)


def test_the_description_names_every_path_that_answers(description):
    assert {path for path, _, _ in operations(description)} >= {"/overview", "/tasks", "/tasks/{task}/rounds/{number}"}
    assert description["openapi"].startswith("3.")
