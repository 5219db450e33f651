"""A stand-in for the chaincode lifecycle of Fabric's `peer` program, which remembers what it was asked."""

import json
import threading
from dataclasses import dataclass, field
from pathlib import Path

from fabric_fl.network.fabric.package import Package
from fabric_fl.network.fabric.tools import ToolError

REFUSED = "Error: query failed with status: 500 - failed to invoke backing implementation of"
MEMBERS = ("Org1MSP", "Org2MSP", "Org3MSP")


@dataclass
class Peers:
    """Answer like the `peer` program: what is installed, approved and committed."""

    installed: dict[str, set[str]] = field(default_factory=dict)
    approved: dict[tuple[str, int], str] = field(default_factory=dict)
    lost: dict[int, set[str]] = field(default_factory=dict)
    versions: dict[tuple[str, int], str] = field(default_factory=dict)
    committed: int = 0
    version: str = "1.0"
    committing: int = 0  # by another machine, as soon as somebody asks
    did: list[tuple[str, str]] = field(default_factory=list)
    failing: dict[str, int] = field(default_factory=dict)
    down: set[str] = field(default_factory=set)  # addresses
    endorsed: list[str] = field(default_factory=list)
    lock: threading.Lock = field(default_factory=threading.Lock)

    def run(self, program, *arguments, environment):
        assert program == "peer"
        msp_id = environment["CORE_PEER_LOCALMSPID"]
        verb, flags = arguments[2], [str(argument) for argument in arguments[3:]]
        with self.lock:
            if self.failing.get(verb, 0):
                self.failing[verb] -= 1
                raise ToolError(f"{verb}: no Raft leader", "Error: no Raft leader")
            return getattr(self, verb)(msp_id, flags)

    def has_approved(self, sequence, version):
        known = [member for member in MEMBERS if (member, sequence) in self.approved]
        return {
            member: member in known and self.versions.get((member, sequence), "1.0") == version for member in MEMBERS
        }

    def install(self, msp_id, flags):
        self.did.append(("install", msp_id))
        self.installed.setdefault(msp_id, set()).add(Package.read(Path(flags[0])).id)
        return ""

    def queryinstalled(self, msp_id, _flags):
        packages = [{"package_id": package_id} for package_id in self.installed.get(msp_id, ())]
        return json.dumps({"installed_chaincodes": packages} if packages else {})

    def querycommitted(self, _msp_id, flags):
        if "--peerAddresses" in flags and flags[flags.index("--peerAddresses") + 1] in self.down:
            raise ToolError("connection refused", "")
        if "-n" in flags:
            return json.dumps({"approvals": self.has_approved(self.committed, self.version)})
        definitions = [{"name": "fl", "sequence": self.committed, "version": self.version}] if self.committed else []
        return json.dumps({"chaincode_definitions": [{"name": "other", "sequence": 9}, *definitions]})

    def queryapproved(self, msp_id, flags):
        sequence = int(flags[flags.index("--sequence") + 1])
        package_id = self.approved.get((msp_id, sequence))
        if package_id is None:
            raise ToolError(
                "x", f"{REFUSED} 'QueryApproved…': could not fetch approved chaincode definition (name: 'fl')"
            )
        if msp_id in self.lost.get(sequence, ()):
            raise ToolError(
                "x", f"{REFUSED} 'QueryApproved…': private data matching public hash version is not available"
            )
        source = {"Type": {"LocalPackage": {"package_id": package_id}}}
        return json.dumps({"source": source, "version": self.versions.get((msp_id, sequence), "1.0")})

    def approveformyorg(self, msp_id, flags):
        sequence = int(flags[flags.index("--sequence") + 1])
        package_id = flags[flags.index("--package-id") + 1]
        if msp_id in self.lost.get(sequence, ()):
            raise ToolError("x", f"{REFUSED} 'Approve…': private data matching public hash version is not available")
        if self.approved.get((msp_id, sequence)) == package_id:
            kind = "the current committed" if sequence == self.committed else "uncommitted"
            raise ToolError("x", f"{REFUSED} 'Approve…': attempted to redefine {kind} sequence ({sequence})")
        version = flags[flags.index("-v") + 1]
        assert sequence > self.committed or version == self.version, "Fabric refuses to redefine what is committed"
        assert package_id in self.installed[msp_id]
        self.approved[msp_id, sequence], self.versions[msp_id, sequence] = package_id, version
        self.did.append((f"approve {sequence}", msp_id))
        return ""

    def checkcommitreadiness(self, _msp_id, flags):
        sequence = int(flags[flags.index("--sequence") + 1])
        self.committed += self.committing
        self.committing = 0
        if sequence != self.committed + 1:
            raise ToolError("x", f"{REFUSED} 'CheckCommitReadiness': new definition must be {self.committed + 1}")
        return json.dumps({"approvals": self.has_approved(sequence, flags[flags.index("-v") + 1])})

    def commit(self, msp_id, flags):
        self.committed, self.version = int(flags[flags.index("--sequence") + 1]), flags[flags.index("-v") + 1]
        self.endorsed = [flags[at + 1] for at, flag in enumerate(flags) if flag == "--peerAddresses"]
        assert len(self.endorsed) == 2
        assert self.down.isdisjoint(self.endorsed)
        self.did.append((f"commit {self.committed}", msp_id))
        return ""
