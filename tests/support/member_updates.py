"""The updates with which a release changes a channel's members. It uses only names that 0.4.0 has, too.

    python member_updates.py < CASES.json

The arguments of `updates` are read as a list of lists, and the results are printed as one.
"""

import json
import sys

from fabric_protos.common import configtx_pb2

from fabric_fl.network.fabric import configupdate


def changed(config, step, described, endorsement="majority"):
    """Return the configuration after a step such as "admit Org3MSP", "guest Org3MSP" or "dismiss Org3MSP"."""
    verb, msp_id = step.split()
    admit = configupdate.admit_guest if verb == "guest" else configupdate.admit
    change = configupdate.dismiss(msp_id) if verb == "dismiss" else admit(msp_id, described)
    return configupdate.with_change(config, configupdate.keeping_guests_out(change, endorsement))


def updates(first, described, endorsement, steps):
    """Return each step's update. Configurations and updates are in hexadecimal."""
    config, described = (configtx_pb2.Config.FromString(bytes.fromhex(each)) for each in (first, described))
    made = []
    for step in steps:
        before, config = config, changed(config, step, described, endorsement)
        made.append(configupdate.difference("fl", before, config).hex())
    return made


if __name__ == "__main__":
    json.dump({"code": configupdate.__file__, "updates": [updates(*case) for case in json.load(sys.stdin)]}, sys.stdout)
