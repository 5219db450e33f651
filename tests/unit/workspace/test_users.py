"""The users of an organisation's web interface: invitations, passkeys and roles."""

import json
import time

import pytest

from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import Passkey, PeopleError, UserStore, roles_of

KEY = Passkey("a2V5", "MFkw", 0, "2026-01-01")


@pytest.fixture
def house(tmp_path):
    return UserStore(Workspace(tmp_path))


def test_invitation_link_can_be_accepted_once(house):
    invited, word = house.invite("  Anna \n Weber ", ["approver"], "Eve")

    assert (invited.name, invited.roles) == ("Anna Weber", ("reader", "approver"))
    assert house.find_invited(word) == invited
    assert house.accept(word, KEY).passkeys == (KEY,)
    assert house.find_invited(word) is None
    with pytest.raises(PeopleError, match="used before"):
        house.accept(word, KEY)


def test_a_link_is_good_for_three_days(house, monkeypatch):
    _, word = house.invite("Anna", ["approver"], "Eve")
    now = time.time()

    monkeypatch.setattr(time, "time", lambda: now + 3 * 86400 - 10)
    assert house.find_invited(word) is not None
    monkeypatch.setattr(time, "time", lambda: now + 3 * 86400 + 10)
    assert house.find_invited(word) is None


def test_invitation_token_is_not_stored_in_any_file(house, tmp_path):
    _, word = house.invite("Anna", [], "Eve")

    for file in (tmp_path / "desk").iterdir():
        assert word not in file.read_text()
        assert file.stat().st_mode & 0o077 == 0


def test_new_invitation_replaces_the_lost_passkey_once_it_is_accepted(house):
    anna, word = house.invite("Anna", [], "Eve")
    house.accept(word, KEY)

    _, word = house.invite_again(anna.id, "Eve")
    assert house.colleague(anna.id).passkeys == (KEY,)
    passkey = Passkey("bmV1", "MFkw", 0, "2026-02-01")
    house.accept(word, passkey)
    assert house.colleague(anna.id).passkeys == (passkey,)


def test_passkey_whose_counter_does_not_increase_is_rejected_as_cloned(house):
    anna, word = house.invite("Anna", [], "Eve")
    house.accept(word, KEY)

    house.set_signature_count(anna.id, KEY.id, 0)  # devices that do not count
    house.set_signature_count(anna.id, KEY.id, 7)
    for copied in (7, 3, 0):
        with pytest.raises(PeopleError, match="may have been copied"):
            house.set_signature_count(anna.id, KEY.id, copied)


@pytest.mark.parametrize("name", ["", "  ", "x" * 81, "a\0b"])
def test_invitation_rejects_an_empty_long_or_invalid_name(house, name):
    with pytest.raises(PeopleError, match="needs a name"):
        house.invite(name, [], "Eve")


def test_colleague_names_are_unique_ignoring_case(house):
    house.invite("Anna", [], "Eve")
    with pytest.raises(PeopleError, match="already been invited"):
        house.invite("ANNA", [], "Eve")


def test_nobody_gets_a_role_that_does_not_exist(house):
    with pytest.raises(PeopleError, match="no role 'root'"):
        house.invite("Anna", ["root"], "Eve")


def test_a_file_that_cannot_be_read_lets_nobody_in_and_is_not_written_over(house, tmp_path):
    house.invite("Anna", [], "Eve")
    path = tmp_path / "desk" / "people.json"
    path.write_text(path.read_text()[:-9])

    for asked in (house.colleagues, lambda: house.invite("Berta", [], "Eve")):
        with pytest.raises(PeopleError, match=r"people\.json cannot be read"):
            asked()


def test_the_log_says_who_did_what(house):
    anna, _ = house.invite("Anna", ["reader"], "Eve")
    house.set_roles(anna.id, ["approver"], "Eve")
    house.remove(anna.id, "Eve")

    assert [(line["who"], line["did"]) for line in house.log_entries(2)] == [
        ("Eve", "removed Anna"),
        ("Eve", "made Anna reader, approver"),
    ]
    assert house.colleagues() == ()


@pytest.mark.parametrize(
    ("ledgers", "may"),
    [
        ((), {"reader"}),
        (("auditor",), {"reader"}),
        (("trainer",), {"reader", "data manager"}),
        (("coordinator", "validator"), {"reader", "asker", "data manager"}),
        (("admin",), {"reader", "data manager", "approver", "asker", "administrator"}),
    ],
)
def test_certificate_roles_map_to_web_roles(ledgers, may):
    assert roles_of(ledgers) == may


def test_user_file_is_readable_unescaped_json(house, tmp_path):
    house.invite("Änne", ["approver"], "Eve")

    kept = json.loads((tmp_path / "desk" / "people.json").read_text())["people"][0]
    assert (kept["name"], kept["roles"]) == ("Änne", ["reader", "approver"])
    assert "Änne" in (tmp_path / "desk" / "people.json").read_text()
