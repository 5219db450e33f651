"""The channel's lists of members on Hyperledger Fabric, while members come and go, also with Fabric's own tools.

The tests build on each other, in the order of this file.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from companies import OWN, Companies, Company, Folder, finish_all, lists_of
from fabric_programs import needs_fabric
from waiting import wait_for

from fabric_fl.network.fabric import configupdate
from hlf.devnet.genesis import member_group
from hlf.devnet.identity import Organization

pytestmark = [*needs_fabric, pytest.mark.timeout(900)]

ADMIN = ". .network/$ORG/admin.env"
BY_HAND = "Adding a member with Fabric's own tools"


@pytest.fixture(scope="module")
def sites(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Companies]:
    """org1 and org2 run peers, and org4 is a guest. org3 is only ever an entry in the channel's configuration."""
    with ExitStack() as stack:
        made = Companies()
        for name in ("org1", "org2", "org4"):
            folder = tmp_path_factory.mktemp(name)
            made[name] = Company(name, Folder(folder), variables={"HOME": str(folder)})
            stack.callback(made[name].shell, "fabric-fl network down", check=False)
            stack.callback(made[name].end_jobs)
        yield made


def admit(host: Company, newcomer: Company, *voters: Company, options: str = "") -> None:
    """Have `host` and `voters` admit a newcomer without an orderer, which joins with `options`."""
    host.shell(f"fabric-fl invite {newcomer.name} --no-orderer --out {newcomer.name}.fl {OWN}")
    host.send(newcomer, f"{newcomer.name}.fl")
    join = f"fabric-fl join {newcomer.name}.fl {options}"
    newcomer.shell(f"{join} --no-wait")
    newcomer.send(host, "request.fl")
    host.shell(f"yes | fabric-fl consortium agree request.fl --inside --no-wait {OWN}")
    for voter in voters:
        wait_for(lambda voter=voter: not all(each["carried"] for each in voter.query("consortium:Motions")), 60)
        voter.shell(f"yes | fabric-fl consortium agree {newcomer.name} --inside --no-wait {OWN}")
    finish_all(newcomer.begin(join), *(each.begin(f"fabric-fl consortium follow {OWN}") for each in (host, *voters)))


def change_by_hand(sites: Companies, change: configupdate.Change) -> None:
    """Have org1 and org2 sign and submit a change with Fabric's `peer` program, and wait until org2 has it."""
    org1, org2 = sites["org1"], sites["org2"]
    before = org1.channel().config
    update = configupdate.update("fl", before, configupdate.with_change(before, change))
    (org1.machine.folder / "change.tx").write_bytes(update)
    org1.shell(f"{ADMIN}; peer channel signconfigtx -f change.tx")
    org1.send(org2, "change.tx")
    org2.shell(f'{ADMIN}; peer channel update -f change.tx -c fl -o "$ORDERER_ADDRESS" --tls --cafile "$ORDERER_CA"')
    wait_for(lambda: all(each.channel().config.sequence > before.sequence for each in (org1, org2)), 60)


def stale(site: Company) -> list[str]:
    return [line for line in site.doctor() if "listed policies" in line]


def test_the_founder_lists_itself_then_a_newcomer_and_no_guest_as_an_endorser(sites: Companies) -> None:
    org1, org2, org4 = sites.values()
    org1.shell("fabric-fl network up --host localhost --name Org1")
    assert org1.lists() == lists_of(1, [1])

    admit(org1, org2)
    assert org2.lists() == lists_of(2, [1, 2])

    admit(org1, org4, org2, options="--guest")
    assert org1.lists() == lists_of(2, [1, 2], guests=[4])
    assert org4.query("participants:Read", "Org4MSP")["status"] == "active"


def test_a_guests_model_file_verifies_with_the_roots_of_the_members_that_run_peers(sites: Companies) -> None:
    assert len(sites.train("first", ("org1", "org2"), rounds=1, min_updates=2, patience_s=120)) == 1

    sites["org4"].shell(f"fabric-fl models export first --out first.npz {OWN}")

    verdict = sites.verdict("org4", "first.npz", roots=("org1", "org2"))
    assert verdict["holds"], verdict
    assert (verdict["model"], verdict["signed_by"], verdict["members_without_root"]) == (1, ["Org1MSP", "Org2MSP"], [])


def test_doctor_finds_a_member_that_was_added_by_hand_and_relist_adds_it(sites: Companies) -> None:
    org1, org2, _ = sites.values()
    group = member_group(Organization.create("org3", "Org3MSP"), ("localhost", 1))
    del group.values["AnchorPeers"]
    change_by_hand(sites, lambda config: config.channel_group.groups["Application"].groups["Org3MSP"].CopyFrom(group))

    said = org2.shell("fabric-fl doctor", check=False)
    sites.carry_out(BY_HAND)

    assert said.returncode == 1
    assert "problem  listed policies: the channel's policy Endorsement does not list Org3MSP\n" in said.stdout
    assert "`fabric-fl channel relist relist.tx` writes the update that repairs it" in said.stdout
    wait_for(lambda: org1.lists() == org2.lists() == lists_of(2, [1, 2, 3], guests=[4]), 60)
    assert "Nothing is left to do" in org1.shell("fabric-fl channel relist again.tx", check=False).stderr


def test_the_last_guests_dismissal_keeps_the_lists_and_repairs_a_stale_one(sites: Companies) -> None:
    org1, org2, _ = sites.values()
    change_by_hand(sites, configupdate.dismiss("Org3MSP"))
    assert "problem  listed policies: the channel's policy Endorsement still lists Org3MSP" in stale(org1)

    finish_all(*(site.begin(f"fabric-fl consortium dismiss Org4MSP {OWN}") for site in (org1, org2)))

    assert org1.lists() == org2.lists() == lists_of(2, [1, 2])
    assert stale(org2) == []


def test_the_audit_follows_every_change_of_the_lists(sites: Companies) -> None:
    org2 = sites["org2"]
    assert len(sites.train("last", ("org1", "org2"), rounds=1, min_updates=2, patience_s=120)) == 1

    org2.shell(f"fabric-fl audit export last last.tar {OWN}")

    answer = json.loads(org2.shell("fabric-fl audit verify last.tar --format json").stdout)
    assert answer["holds"], answer["findings"]
