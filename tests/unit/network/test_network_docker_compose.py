"""The Docker commands of a network, their order, and how answers are read. A stand-in answers; no container runs."""

import json
import os
import shlex
import stat
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import check_jsonschema
import pytest
import yaml
from docker_programs import put_on_path

from fabric_fl import __version__, network
from fabric_fl.network import Consortium
from fabric_fl.network.consortium import Versions
from fabric_fl.network.directory import Home
from fabric_fl.network.docker.client import Docker
from fabric_fl.network.docker.compose import Compose
from fabric_fl.network.docker.composefile import project, render
from fabric_fl.network.doctor import examine
from fabric_fl.network.doctor.run_checks import check_processes
from fabric_fl.network.engine import CLIENT_PROGRAMS, choose_engine
from fabric_fl.network.errors import DockerError, EngineError, NetworkChangedError, NoNetworkError, NotReadyError
from fabric_fl.network.fabric.containers import chaincode_image
from fabric_fl.network.fabric.engine import FabricEngine
from fabric_fl.network.plan import NetworkPlan, load, resolve_ports, save
from fabric_fl.network.runner import runner_of
from fabric_fl.network.store.store_profile import write_store_profiles
from fabric_fl.network.supervision import Supervisor
from fabric_fl.network.systemd import write_unit
from hlf.clientfiles import write_participant_file

ROOT = Path(__file__).parents[3]


@pytest.fixture
def home(tmp_path):
    place = Home.at(tmp_path / "home")
    place.root.mkdir()
    return place


@pytest.fixture
def docker(tmp_path, monkeypatch):
    return put_on_path(tmp_path / "docker", monkeypatch)


@pytest.fixture
def programs(home):
    engine = FabricEngine({}, "docker")
    return engine.programs(
        NetworkPlan("fabric", replace(Consortium.default(2), fabric=Versions("2.5.12", "1.5.15"))), home
    )


def lay_what_enrolment_lays(home):
    for organisation in ("org1", "org2"):
        for part in ("server", "connections"):
            (home.root / "fabric" / "chaincode" / organisation / part).mkdir(parents=True)


def services(home, programs):
    return yaml.safe_load(render(home, programs))["services"]


def test_the_images_are_the_official_ones_of_the_consortiums_version_and_the_contracts_own(home, programs):
    images = {name: service["image"] for name, service in services(home, programs).items()}

    assert images == {
        **dict.fromkeys(("ca-org1", "ca-org2", "orderer-ca"), "hyperledger/fabric-ca:1.5.15"),
        "orderer1": "hyperledger/fabric-orderer:2.5.12",
        **dict.fromkeys(("peer0-org1", "peer0-org2"), "hyperledger/fabric-peer:2.5.12"),
        **dict.fromkeys(("fl-org1", "fl-org2"), chaincode_image()),
    }


def test_the_contracts_image_is_built_from_the_dockerfile_beside_its_source(home, programs):
    built = {name: service["build"] for name, service in services(home, programs).items() if "build" in service}

    assert built == {
        key: {"context": str(ROOT), "dockerfile": str(ROOT / "chaincode" / "Dockerfile")}
        for key in ("fl-org1", "fl-org2")
    }
    lines = (ROOT / "chaincode" / "Dockerfile").read_text().splitlines()
    assert len([line for line in lines if line.startswith("FROM ")]) == 2, "what builds it stays out of it"
    (user,) = [line.split()[1] for line in lines if line.startswith("USER ")]
    assert "0" not in user.split(":")


def test_every_image_of_the_contract_has_the_libraries_of_the_lock_file():
    command = ["export", "--frozen", "--quiet", "--package", "fabric-fl-chaincode", "--no-emit-workspace", "--no-dev"]
    uv = Path(sys.executable).with_name("uv")
    locked = subprocess.run(
        [uv, *command, "--no-header", "--no-annotate"], cwd=ROOT, capture_output=True, text=True, check=True
    ).stdout

    shipped = (ROOT / "chaincode" / "requirements.txt").read_text()
    assert shipped.partition("\n")[2] == locked, f"uv {' '.join(command)}"


def test_containers_run_unprivileged_and_write_only_to_their_own_directories(home, programs):
    writes = {}
    for name, service in services(home, programs).items():
        assert service["user"] == f"{os.getuid()}:{os.getgid()}"
        assert (service["read_only"], service["cap_drop"], service["security_opt"]) == (
            True,
            ["ALL"],
            ["no-new-privileges:true"],
        )
        assert not {"privileged", "cap_add", "devices", "pid", "ipc"} & set(service)
        assert all(mount["type"] == "bind" and mount["source"] == mount["target"] for mount in service["volumes"])
        writes[name] = [m["source"].removeprefix(f"{home.root}/") for m in service["volumes"] if not m.get("read_only")]

    assert writes == {
        **{name: [f"fabric/{name}"] for name in ("ca-org1", "ca-org2", "orderer-ca")},
        "orderer1": ["fabric/orderer1/data"],
        **{name: [f"fabric/{name}/data", f"fabric/{name}/snapshots"] for name in ("peer0-org1", "peer0-org2")},
        **{key: [] for key in ("fl-org1", "fl-org2")},
    }


def test_no_container_sees_a_key_of_another(home, programs):
    seen = {
        name: {mount["source"].removeprefix(f"{home.root}/fabric/") for mount in service["volumes"]}
        for name, service in services(home, programs).items()
    }

    assert seen["fl-org1"] == {"chaincode/org1/server"}
    assert seen["peer0-org1"] & seen["peer0-org2"] == {"ccaas_builder"}
    own = [folders for name, folders in seen.items() if name != "fl-org1"]
    assert not any("chaincode/org1/server" in folders for folders in own)


def test_compose_yaml_contains_no_secret(home, programs):
    text = render(home, programs)

    secrets = [path.read_text() for path in home.root.glob("fabric/*/secrets/*")]
    assert len(secrets) == 3
    assert not any(secret in text for secret in secrets)
    assert "PRIVATE KEY" not in text


def test_every_container_has_a_healthcheck_that_its_image_can_run(home, programs):
    for name, service in services(home, programs).items():
        command = service["healthcheck"]["test"]
        # ubuntu and python images: bash and python, no curl
        assert command[:2] in (["CMD", "bash"], ["CMD", "/opt/chaincode/bin/python"]), name


def test_compose_yaml_is_valid_by_the_specifications_schema(home, programs, tmp_path):
    path = tmp_path / "compose.yaml"
    path.write_text(render(home, programs))

    with pytest.raises(SystemExit) as ended:
        check_jsonschema.main(["--builtin-schema", "vendor.compose-spec", str(path)])
    assert ended.value.code in (0, None)


def test_a_dollar_sign_is_no_variable_to_compose(home, programs):
    odd = replace(programs[0], environment={"FABRIC_LOGGING_FORMAT": "%{message} $HOME"})

    (service,) = services(home, [odd]).values()

    assert service["environment"]["FABRIC_LOGGING_FORMAT"] == "%{message} $$HOME"


def test_a_container_has_only_the_proxy_that_up_has_chosen(home, programs):
    chosen = {"HTTPS_PROXY": "http://proxy.example:3128", "NO_PROXY": "localhost:7051"}

    (service,) = services(home, [replace(programs[0], environment=chosen)]).values()

    others = ("https_proxy", "no_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy", "FTP_PROXY", "ftp_proxy")
    assert service["environment"] == chosen | dict.fromkeys(others, "")


def test_images_are_looked_for_then_pulled_or_built_once(home, programs, docker):
    told = []
    runner = Compose(home)

    runner.prepare(programs, told.append)
    calls = docker.calls()
    runner.prepare(programs, told.append)

    assert [call[0] for call in calls[:2]] == ["info", "compose"]
    wanted = ["hyperledger/fabric-ca:1.5.15", "hyperledger/fabric-orderer:2.5.12", "hyperledger/fabric-peer:2.5.12"]
    looked = [["image", "inspect", image] for image in wanted]
    pulled = [["pull", "--quiet", image] for image in wanted]
    own = ["image", "inspect", chaincode_image()]
    libraries = next(each for each in programs if each.name == "fl-org1").container.recipe.libraries
    label = f"--label=fabric-fl.libraries={libraries}"
    built = ["build", "--file", str(ROOT / "chaincode" / "Dockerfile"), label, "--tag", chaincode_image(), str(ROOT)]
    assert calls[2:] == [*looked, own, *pulled, built]
    assert [call[0] for call in docker.calls()[len(calls) :]] == ["image"] * 5  # The fifth reads the label.
    assert len(told) == 4


def test_the_contracts_image_is_built_again_only_if_it_has_other_libraries(home, programs, docker):
    def is_built_with(libraries):
        (docker.place / "labels").write_text(json.dumps({name: libraries}))
        docker.forget()
        Compose(home).prepare(programs, print)
        return "build" in [call[0] for call in docker.calls()]

    Compose(home).prepare(programs, print)
    _, name, present = docker.calls()[-1][3].split("=")

    assert not is_built_with(present)
    assert is_built_with("earlier")


def from_a_wheel(programs):
    def without_checkout(container):
        return replace(container, build=None, recipe=container.recipe and replace(container.recipe, libraries=""))

    return [replace(program, container=without_checkout(program.container)) for program in programs]


@pytest.fixture
def store(home):
    """The program of a company's store."""
    plan = NetworkPlan("fabric", Consortium.default(1), here=("org1",))
    return next(each for each in FabricEngine({}, "docker").programs(plan, home) if each.name == "blobs-org1")


def test_the_store_gets_no_secret_but_its_own_key_and_the_clients(home, store):
    own = home.organisation("org1")
    own.mkdir()
    authority = {"url": "https://localhost:7054", "registrar": [{"enrollId": "a", "enrollSecret": "hidden"}]}
    (own / "connection.json").write_text(json.dumps({"certificateAuthorities": {"ca": authority}}))
    write_participant_file(own, "Org1MSP", "fl", "fl", {}, readers=["AuditMSP"])

    write_store_profiles(NetworkPlan("fabric", Consortium.default(1), here=("org1",)), home)

    (service,) = services(home, [store]).values()
    mounted = {Path(mount["source"]).relative_to(home.root).as_posix() for mount in service["volumes"]}
    assert mounted == {"org1/msp", "org1/blobs", "fabric/blobs-org1"}
    profile = home.root / service["command"][service["command"].index("--profile") + 1]
    assert profile.is_relative_to(home.root / "fabric/blobs-org1")
    assert (profile / "msp").resolve() == own / "msp"
    assert "hidden" not in (profile / "connection.json").read_text()
    assert json.loads((profile / "participant.json").read_text())["readers"] == ["AuditMSP"]


def test_the_stores_image_has_no_extras_but_the_large_one_also_serves(home, store, docker):
    with pytest.raises(DockerError) as refused:
        Compose(home).prepare(from_a_wheel([store]), print)
    assert f"--build-arg=EXTRAS= --tag {store.container.image} ." in refused.value.remedy
    (docker.place / "images").write_text(f"fabric-fl:{__version__}")

    Compose(home).prepare(from_a_wheel([store]), print)

    assert docker.calls()[-1] == ["tag", f"fabric-fl:{__version__}", store.container.image]


def test_the_service_runs_beside_the_containers_and_ends_with_them(home, programs, docker):
    lay_what_enrolment_lays(home)
    plan = NetworkPlan("fabric", Consortium.default(2), runtime="docker")
    save(home, plan, plan)
    runner = Compose(home)
    runner.prepare(programs, print)
    runner.run(programs)

    assert "After=network-online.target docker.service" in write_unit(home.root).read_text()
    try:
        runner.run(programs)

        assert [each.name for each in Supervisor(home).processes()] == [
            "renewal",
            "watch.peer0-org1",
            "watch.peer0-org2",
        ]
        assert {"renewal", "peer0-org1"} <= {each.name for each in runner.processes()}
        assert runner.log_command("renewal", 1, follow=False)[-1] == str(home.logs / "renewal.log")
        assert str(docker.place / "bin") in home.supervisor_config.read_text(), "systemd's PATH lacks this docker"
    finally:
        runner.shutdown()
    assert runner.processes() == []


def test_a_contract_without_a_dockerfile_beside_it_is_refused_with_the_command_that_builds_it(home, programs, docker):
    with pytest.raises(DockerError) as refused:
        Compose(home).prepare(from_a_wheel(programs), print)

    assert "pull" not in [call[0] for call in docker.calls()]
    assert f"docker build --file chaincode/Dockerfile --tag {chaincode_image()} ." in refused.value.remedy


def test_run_restart_and_shutdown_call_docker_compose(home, programs, docker):
    lay_what_enrolment_lays(home)
    runner = Compose(home)
    runner.prepare(programs, print)
    assert not runner.is_running()
    docker.forget()

    runner.run(programs)
    runner.run(programs)
    runner.restart("peer0-org1")
    runner.shutdown()

    words = ["compose", "--project-name", project(home), "--file", str(home.root / "compose.yaml")]
    up = [*words, "up", "--detach", "--no-build", "--remove-orphans"]
    acts = [call for call in docker.calls() if call[0] == "compose"]
    assert acts == [
        up,
        up,
        [*words, "restart", "--timeout", "10", "peer0-org1"],
        [*words, "down", "--timeout", "10", "--remove-orphans"],
    ]
    assert stat.S_IMODE((home.root / "compose.yaml").stat().st_mode) == 0o600
    assert stat.S_IMODE((home.root / "fabric" / "orderer1" / "data").stat().st_mode) == 0o700
    assert not runner.is_running()


def test_container_states_are_shown_like_native_process_states(home, programs, docker):
    lay_what_enrolment_lays(home)
    runner = Compose(home)
    runner.prepare(programs, print)
    runner.run(programs)
    path = docker.place / "containers.json"
    state = json.loads(path.read_text())
    state["orderer1"]["State"] |= {"Status": "restarting", "Pid": 0}
    state["ca-org1"]["State"]["Health"]["Status"] = "unhealthy"
    path.write_text(json.dumps(state))
    (docker.place / "orderer1.log").write_text("starting\npanic: no such directory\n")

    shown = {process.name: process for process in runner.processes()}

    assert shown["peer0-org2"].state == "RUNNING"
    assert shown["peer0-org2"].detail == "running, healthy"
    assert shown["peer0-org2"].uptime_s < 60
    assert shown["orderer1"].state == "BACKOFF"
    assert runner.startup_error() == "orderer1 ended as soon as it was started: panic: no such directory"
    assert [finding.problem for finding in check_processes(home, runner)] == [
        "orderer1 keeps crashing: panic: no such directory",
        "ca-org1 runs, but fails its health check",
    ]


def test_down_removes_a_deleted_folders_containers_although_the_folder_exists_again(
    home, programs, docker, monkeypatch
):
    lay_what_enrolment_lays(home)
    runner = Compose(home)
    runner.prepare(programs, print)
    runner.run(programs)
    home.compose_file.unlink()
    monkeypatch.setenv("FABRIC_RUNTIME", "docker")

    assert network.down(home.root) is True
    assert not runner.is_running()
    docker.mark("silent")
    assert network.down(home.root) is False


def test_logs_use_docker_compose_and_reject_an_unknown_name(home, programs, docker):
    lay_what_enrolment_lays(home)
    runner = Compose(home)
    runner.prepare(programs, print)
    runner.run(programs)

    command = runner.log_command("fl-org1", 7, follow=True)

    assert command[1:3] == ["compose", "--project-name"]
    assert command[6:] == ["logs", "--no-color", "--tail", "7", "--follow", "fl-org1"]
    with pytest.raises(NoNetworkError, match="there is no log of fl-org9"):
        runner.log_command("fl-org9", 7, follow=False)
    with pytest.raises(NoNetworkError, match="there is no program fl-org9: known are ca-org1, "):
        runner.restart("fl-org9")


def clients(folder):
    folder.mkdir()
    for name in CLIENT_PROGRAMS:
        (folder / name).write_text("#!/bin/sh\necho Version: v3.1.5\n")
        (folder / name).chmod(0o755)
    return {"FABRIC_BIN": str(folder), "PATH": os.environ["PATH"], "FABRIC_RUNTIME": "docker"}


def test_docker_runtime_is_chosen_if_requested_and_available(docker, tmp_path):
    engine, notice = choose_engine(None, clients(tmp_path / "fabric"))

    assert (engine.name, engine.runtime) == ("fabric", "docker")
    assert notice.startswith("Hyperledger Fabric in Docker containers, with ")


def test_a_docker_that_does_not_answer_is_an_error_and_never_devnet(docker, tmp_path):
    docker.mark("silent")

    with pytest.raises(DockerError, match="docker info: Cannot connect to the Docker daemon") as refused:
        choose_engine(None, clients(tmp_path / "fabric"))
    assert "FABRIC_RUNTIME" in refused.value.remedy


def test_a_docker_without_compose_is_named(docker, tmp_path):
    docker.mark("plain")

    with pytest.raises(DockerError, match="docker has no Compose"):
        choose_engine(None, clients(tmp_path / "fabric"))


@pytest.mark.parametrize(("version", "verdict"), [("1.29.2", "is too old"), ("2.39.1", "is not its plugin")])
def test_a_separate_docker_compose_is_named_with_its_version(docker, tmp_path, version, verdict):
    docker.mark("plain")
    (program := docker.place / "bin" / "docker-compose").write_text(f"#!/bin/sh\necho {version}\n")
    program.chmod(0o755)

    with pytest.raises(DockerError, match=f"and docker-compose {version} {verdict}") as refused:
        choose_engine(None, clients(tmp_path / "fabric"))
    assert "Install Compose 2 or newer" in refused.value.remedy


@pytest.mark.parametrize(
    ("question", "answer", "problem"),
    [
        ("version", "1.40 19.03.15", "Docker Engine 19.03.15 is too old"),
        ("system", "Ubuntu 24.04 [name=seccomp,profile=builtin name=rootless name=cgroupns]", "is rootless"),
        ("system", "Ubuntu 24.04 [name=apparmor name=userns]", "remaps user IDs"),
    ],
)
def test_up_and_doctor_reject_an_unsupported_engine_but_down_uses_it(home, docker, tmp_path, question, answer, problem):
    (docker.place / question).write_text(answer)
    asked = NetworkPlan("fabric", Consortium.default(2).on_free_ports(), runtime="docker")
    save(home, asked, resolve_ports(home, asked))
    home.compose_file.touch()

    with pytest.raises(DockerError, match=problem):
        choose_engine(None, clients(tmp_path / "fabric"))
    assert problem in list(examine(home.root))[-1].findings[0].problem
    assert network.down(home.root) is False


@pytest.mark.parametrize(
    ("question", "answer", "untested"),
    [
        ("system", "Ubuntu 24.04 [name=apparmor]", []),
        ("system", "Fedora Linux 41 [name=seccomp,profile=builtin name=selinux]", ["Docker with SELinux"]),
        ("system", "Ubuntu Core 22 [name=apparmor]", ["Docker from Ubuntu's snap"]),
        ("version", "Server:\n Podman Engine:\n  Version: 5.2.2", ["Podman"]),
    ],
)
def test_doctor_warns_of_an_untested_engine(home, docker, question, answer, untested):
    (docker.place / question).write_text(answer)
    asked = NetworkPlan("fabric", Consortium.default(2).on_free_ports(), runtime="docker")
    save(home, asked, resolve_ports(home, asked))

    warnings = next(check for check in examine(home.root) if check.name == "Docker").warnings
    assert [each.problem.removeprefix("fabric-fl has not been tested on ") for each in warnings] == untested


def test_a_request_for_docker_does_not_start_an_earlier_devnet(home, docker, tmp_path, monkeypatch):
    earlier = NetworkPlan("devnet", Consortium.default(1).on_free_ports())
    save(home, earlier, resolve_ports(home, earlier))
    for name, value in (clients(tmp_path / "fabric") | {"ENGINE": ""}).items():
        monkeypatch.setenv(name, value)

    with pytest.raises(NetworkChangedError, match="engine was devnet, now fabric") as refused:
        network.up(earlier.consortium, home=home.root)
    assert "`FABRIC_RUNTIME=docker fabric-fl network up" in refused.value.remedy


def test_on_docker_desktop_up_and_doctor_name_host_networking(home, docker, tmp_path, monkeypatch):
    (docker.place / "system").write_text("Docker Desktop [name=seccomp,profile=unconfined name=cgroupns]")
    for name, value in clients(tmp_path / "fabric").items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr("fabric_fl.network.fabric.engine._SECONDS", 0)
    told = []

    with pytest.raises(NotReadyError, match="does not answer") as refused:
        network.up(Consortium.default(1).on_free_ports(), home=home.root, tell=told.append)

    (warning,) = next(check for check in examine(home.root) if check.name == "Docker").warnings
    assert all("host networking" in text for text in (told[0], refused.value.remedy, warning.remedy))


@pytest.mark.parametrize("end", ["exit 1", "exec sleep 60"])
def test_a_failed_build_shows_its_cause_and_does_not_say_to_start_docker(tmp_path, end):
    lines = ["Step 5/9", "\x1b[91mCERTIFICATE_VERIFY_FAILED\x1b[0m", "The command returned a non-zero code: 1"]
    (program := tmp_path / "docker").write_text(f"#!/bin/sh\nprintf '%s\\n' {shlex.join(lines)}; {end}\n")
    program.chmod(0o755)

    with pytest.raises(DockerError, match="\n  CERTIFICATE_VERIFY_FAILED\n  The command") as refused:
        Docker(program).run("build", ".", seconds=3)
    assert "Start Docker" not in refused.value.remedy


def test_missing_docker_is_reported(tmp_path):
    with pytest.raises(DockerError, match="there is no docker on the PATH"):
        choose_engine("fabric", {"FABRIC_RUNTIME": "docker", "PATH": str(tmp_path)})


def test_the_programs_that_no_image_holds_are_named_when_they_are_missing(docker):
    environ = {"FABRIC_RUNTIME": "docker", "PATH": f"{docker.place / 'bin'}"}

    with pytest.raises(
        EngineError, match="peer, configtxgen, osnadmin not found on PATH or in FABRIC_BIN; there are no"
    ):
        choose_engine(None, environ)


def test_devnet_needs_no_docker_and_unknown_runtimes_are_refused():
    assert choose_engine("devnet", {"FABRIC_RUNTIME": "docker", "PATH": ""})[0].runtime == "native"
    with pytest.raises(EngineError, match="there is no runtime 'podman'"):
        choose_engine(None, {"FABRIC_RUNTIME": "podman", "PATH": ""})


def test_a_docker_that_hangs_is_given_up_in_time(tmp_path, monkeypatch):
    program = tmp_path / "docker"
    program.write_text("#!/bin/sh\nexec sleep 60\n")
    program.chmod(0o755)
    monkeypatch.setattr("fabric_fl.network.docker.client._ANSWER_SECONDS", 0.2)

    with pytest.raises(DockerError, match="docker info did not end within 0 s"):
        Docker(program).run("info", seconds=0.2)


def test_runner_is_the_one_that_the_last_up_used(home, programs, docker):
    assert isinstance(runner_of(home), Supervisor)
    lay_what_enrolment_lays(home)
    runner = runner_of(home, "docker")
    runner.prepare(programs, print)
    runner.run(programs)

    assert isinstance(runner_of(home), Compose)
    asked = NetworkPlan("fabric", Consortium.default(2), runtime="docker")
    save(home, asked, resolve_ports(home, asked))
    assert load(home).runtime == "docker"
    assert network.down(home.root, wipe=True) is True
    assert docker.calls()[-1][5:] == ["down", "--timeout", "10", "--remove-orphans"]
    assert not home.root.exists()


def test_the_doctor_says_when_docker_does_not_answer(home, docker):
    asked = NetworkPlan("fabric", Consortium.default(2).on_free_ports(), runtime="docker")
    save(home, asked, resolve_ports(home, asked))
    assert [finding.name for finding in examine(home.root)][-2:] == ["ports", "processes"]
    docker.mark("silent")

    last = list(examine(home.root))[-1]

    assert last.name == "Docker"
    assert [finding.problem[:40] for finding in last.findings] == ["docker info: Cannot connect to the Docke"]


def test_docker_in_place_of_a_native_network_is_another_network(home):
    asked = NetworkPlan("fabric", Consortium.default(2))
    save(home, asked, resolve_ports(home, asked))

    with pytest.raises(NetworkChangedError, match="runtime was native, now docker"):
        resolve_ports(home, replace(asked, runtime="docker"))


def test_another_version_of_fabric_is_an_upgrade_of_the_same_network(home):
    asked = NetworkPlan("fabric", replace(Consortium.default(1), fabric=Versions("3.1.4", "1.5.21")))
    save(home, asked, resolve_ports(home, asked))
    newer = replace(asked, consortium=replace(asked.consortium, fabric=Versions("3.1.5", "1.5.21")))

    plan = resolve_ports(home, newer)
    save(home, newer, plan)

    assert plan.consortium.fabric == load(home).consortium.fabric == Versions("3.1.5", "1.5.21")
