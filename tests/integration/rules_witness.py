"""Ask every peer to endorse the same call, again and again, and print each new kind of answer as a line of JSON.

python rules_witness.py ORGANISATION_FOLDER

The call describes the contract's functions, so its answer shows which rules a peer runs under a definition's version.
"""

from __future__ import annotations

import hashlib
import json
import sys
import time
from contextlib import suppress

import grpc
from fabric_protos.peer import peer_pb2_grpc, proposal_pb2, proposal_response_pb2

from hlf import protoutil
from hlf.gateway.connection import open_channel
from hlf.profile import ConnectionProfile

profile, seen = ConnectionProfile.load(sys.argv[1]), set()
peers = {peer.name: peer_pb2_grpc.EndorserStub(open_channel(peer)) for peer in profile.channel_peers}
while True:
    for name, peer in peers.items():
        proposal, _ = protoutil.create_chaincode_proposal("fl", "fl", ["fl:Describe"], profile.identity.serialize())
        with suppress(grpc.RpcError):
            answer = peer.ProcessProposal(protoutil.sign_proposal(proposal, profile.identity), timeout=5)
            if answer.endorsement.signature:
                payload = proposal_response_pb2.ProposalResponsePayload.FromString(answer.payload)
                version = proposal_pb2.ChaincodeAction.FromString(payload.extension).chaincode_id.version
                if (
                    line := json.dumps([name, version, hashlib.sha256(answer.response.payload).hexdigest()])
                ) not in seen:
                    seen.add(line)
                    print(line, flush=True)
    time.sleep(0.3)
