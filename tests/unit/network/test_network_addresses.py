"""Stores, hosts and ports after the founding: what `up` serves, where nodes listen, and what the files say."""

import json
import socket
from dataclasses import replace

import pytest

from fabric_fl.network import Consortium
from fabric_fl.network.consortium import Address
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NetworkChangedError
from fabric_fl.network.fabric import peerconfig, proxy
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.placement import write_placements
from fabric_fl.network.fabric.topology import load_topology
from fabric_fl.network.participantfile import write_participant_files
from fabric_fl.network.plan import NetworkPlan, load, resolve_ports, save
from fabric_fl.network.store.served import address_of, assign_store, decide_stores, served_stores, store_notices
from hlf.osutil.ports import free_ports
from hlf.osutil.tunnel import Route

PUBLIC = "192.0.2.1"  # of no machine, like a router's


@pytest.fixture
def home(tmp_path):
    return Home.at(tmp_path)


def planned(**changes):
    """Return the plan of org1 among two companies that each run an orderer, with changes to the companies' entries."""
    organisations = [
        replace(each, orderers=(Address("localhost", 7040 + 10 * number),), **changes.get(each.name, {}))
        if "orderers" not in changes.get(each.name, {})
        else replace(each, **changes[each.name])
        for number, each in enumerate(Consortium.default(2).organisations, start=1)
    ]
    return NetworkPlan("fabric", Consortium(tuple(organisations), ()), here=("org1",), listen=changes.get("listen", ()))


def up(home, requested):
    """Do what `network up` does before it starts a process, and return the URLs that it would serve."""
    plan = resolve_ports(home, requested)
    decide_stores(plan, home)
    write_placements(plan, FabricLayout.of(home))
    save(home, requested, plan)
    write_participant_files(home, plan)
    return [store.url for store in served_stores(plan, home)]


def settings(home):
    return json.loads((home.organisation("org1") / "participant.json").read_text())


def test_a_new_network_chooses_an_address_that_follows_its_peers_host(home):
    (port,) = free_ports(1)

    assert up(home, planned(org1={"peers": (Address("localhost", port - 2),)})) == [f"https://localhost:{port}"]
    assert up(home, planned(org1={"peers": (Address(PUBLIC, 443),)})) == [f"https://{PUBLIC}:{port}"]


def test_a_network_on_one_machine_serves_no_store(home):
    assert up(home, NetworkPlan("fabric", Consortium.default(2))) == []


def test_a_port_in_use_stays_with_the_companys_web_server_even_while_that_is_down(home):
    with socket.create_server(("127.0.0.1", 0)) as own:
        requested = planned(org1={"blobs": f"https://localhost:{own.getsockname()[1]}"})
        assert up(home, requested) == []
    assert up(home, requested) == []
    (notice,) = store_notices(load(home), home)
    assert notice.startswith("org1's store is left to your own web server")
    url, (inside,) = requested.consortium.organisations[0].blobs, free_ports(1)
    assert up(home, replace(requested, listen=((address_of(url).port, Address("localhost", inside)),))) == [url]

    free = f"https://localhost:{free_ports(1)[0]}"
    assert up(home, planned(org1={"blobs": free})) == [free]
    assert up(home, planned(org1={"blobs": "s3://org1/blobs"})) == []


def test_a_released_network_serves_nothing_until_its_operator_says_so(home):
    first, second = (f"https://localhost:{port}" for port in free_ports(2))
    save(home, planned(), planned())

    assert up(home, planned()) == up(home, planned(org1={"blobs": first})) == []
    assign_store(home, "org1", second, is_served=True)
    assert up(home, planned(org1={"blobs": second})) == [second]


def test_a_changed_address_replaces_the_former_one_but_not_a_setting_made_by_hand(home):
    up(home, planned(org2={"blobs": "http://a.example"}))
    up(home, planned(org2={"blobs": "https://b.example"}))
    assert settings(home)["stores"] == {"Org2MSP": "https://b.example"}

    file = home.organisation("org1") / "participant.json"
    file.write_text(file.read_text().replace("https://b", "https://org1:secret@b"))
    up(home, planned(org2={"blobs": "https://b.example:8443"}))
    assert settings(home)["stores"] == {"Org2MSP": "https://org1:secret@b.example:8443"}
    up(home, planned(org2={"blobs": "https://c.example"}))
    assert settings(home)["stores"] == {"Org2MSP": "https://c.example"}, "the password is not for another server"

    file.write_text(file.read_text().replace("https://c.example", "/mnt/org2"))
    up(home, planned(org2={"blobs": "https://d.example"}))
    assert settings(home)["stores"] == {"Org2MSP": "/mnt/org2"}


def test_the_own_store_follows_into_a_bucket_and_back(home):
    for url, store in ((None, "blobs"), ("s3://org1/b", "s3://org1/b"), ("http://a.example", "blobs")):
        up(home, planned(org1={"blobs": url}))
        assert settings(home)["store"] == store


@pytest.mark.parametrize("is_new", [True, False], ids=["new", "of an earlier release"])
def test_a_new_ca_listens_only_on_loopback_unless_its_operator_opens_it(home, is_new):
    layout = FabricLayout.of(home)

    def listens(port, **changes):
        up(home, planned(org1={"ca": Address(PUBLIC, port)}, **changes))
        return str(load_topology(load(home).consortium, layout).authority("org1").listen)

    if is_new:
        assert listens(7054) == "127.0.0.1:7054"
    layout.node("ca-org1").mkdir(parents=True)
    layout.ca_certificate("ca-org1").touch()  # It has run.

    host = "127.0.0.1" if is_new else "0.0.0.0"
    assert [listens(7054), listens(8054)] == [f"{host}:7054", f"{host}:8054"]
    assert listens(8054, listen=((8054, Address("10.0.0.5", 8054)),)) == "10.0.0.5:8054"


def peer_settings(home):
    topology = load_topology(load(home).consortium, FabricLayout.of(home))
    return peerconfig.settings(topology.peers[0], topology, "peer", "builder", (3, 1))["peer"]


def test_behind_nat_the_peer_publishes_one_address_and_uses_another(home):
    nat = {"peers": (Address(PUBLIC, 443),), "orderers": (Address(PUBLIC, 7050),)}

    up(home, planned(org1=nat, listen=((443, Address("127.0.0.2", 7051)),)))

    peer = peer_settings(home)
    assert (peer["listenAddress"], peer["address"]) == ("127.0.0.2:7051", "127.0.0.2:7051")
    assert peer["gossip"]["externalEndpoint"] == f"{PUBLIC}:443"
    (override,) = peer["deliveryclient"]["addressOverrides"]
    assert (override["from"], override["to"]) == (f"{PUBLIC}:7050", "localhost:7050")


def test_a_peer_finds_an_orderer_under_each_of_its_former_addresses(home):
    for port in (7060, 8060, 9060):
        up(home, planned(org2={"orderers": (Address("localhost", port),)}))

    overrides = peer_settings(home)["deliveryclient"]["addressOverrides"]
    assert [(each["from"], each["to"]) for each in overrides] == [
        ("localhost:7060", "localhost:9060"),
        ("localhost:8060", "localhost:9060"),
    ]


def test_the_number_of_orderers_can_change_only_in_a_network_of_several_machines(home):
    several, one = Home.at(home.root / "several"), Home.at(home.root / "one")
    for place, here in ((several, ("org1",)), (one, ())):
        place.root.mkdir()
        up(place, replace(planned(), here=here))

    up(several, planned(org2={"orderers": ()}))

    assert list(load(several).consortium.ordering) == [Address("localhost", 7050)]
    with pytest.raises(NetworkChangedError, match=r"org2\.orderers was localhost:7060, now empty"):
        up(one, replace(planned(org2={"orderers": ()}), here=()))


def test_the_nodes_get_the_proxy_for_the_members_that_need_it_until_it_is_emptied(home, monkeypatch):
    up(home, planned(org2={"peers": (Address(PUBLIC, 7051),)}))
    layout = FabricLayout.of(home)
    topology = load_topology(load(home).consortium, layout)
    monkeypatch.setattr(proxy, "is_directly_reachable", lambda _: False)
    monkeypatch.setattr(
        proxy, "route_to", lambda address, shell: Route(shell["https_proxy"] if PUBLIC in address else None)
    )

    for shell in ({"https_proxy": "http://proxy:3128"}, {}):
        proxy.write_proxy_settings(topology, topology.part(["org1"]), layout, shell)
        variables = proxy.proxy_environment(layout)
        assert variables["HTTPS_PROXY"] == "http://proxy:3128"
        assert set(variables["NO_PROXY"].split(",")) == {f"localhost:{port}" for port in (7050, 7051, 7054, 7060)}

    for unusable in ("", "socks5://proxy:1080"):
        proxy.write_proxy_settings(topology, topology.part(["org1"]), layout, {"https_proxy": unusable})
        assert proxy.proxy_environment(layout) == {}


@pytest.mark.parametrize("is_up", [False, True], ids=["down", "reached in both ways"])
def test_a_member_is_not_sent_through_a_proxy_that_none_needs(home, monkeypatch, is_up):
    up(home, planned(org2={"peers": (Address(PUBLIC, 7051),)}))
    layout = FabricLayout.of(home)
    topology = load_topology(load(home).consortium, layout)
    proxied = Route("http://proxy:3128", is_certain=is_up)
    monkeypatch.setattr(proxy, "is_directly_reachable", lambda _: is_up)
    monkeypatch.setattr(proxy, "route_to", lambda address, _: proxied if PUBLIC in address else Route(None))

    proxy.write_proxy_settings(topology, topology.part(["org1"]), layout, {"https_proxy": "http://proxy:3128"})

    assert proxy.proxy_environment(layout) == {}
