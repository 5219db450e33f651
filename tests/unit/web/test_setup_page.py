"""An administrator lets the first colleagues in, with the pages only."""

import json
import re

from scenes import Consortium
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from fabric_fl.workspace.approvals import is_approval_required
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization


def test_three_steps_let_colleagues_in_and_make_approvals_required(tmp_path):
    fields = {"schema": 1, "msp_id": "Org1MSP", "channel": "fl", "chaincode": "fl", "private": "private"}
    (tmp_path / "participant.json").write_text(json.dumps(fields | {"store": "blobs", "stores": {}}))
    organisation = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
    with ServedPages(Consortium().ledger, tmp_path, organisation, desk=Workspace(tmp_path), signs=True) as pages:
        owner = Visitor(pages, pages.log_in().token)
        assert owner.get("/").headers["Location"] == "/start"
        for approver, problem in (("", "The approver is missing"), ("ann  lee", "Ann Lee cannot approve their own")):
            rejected = owner.send("/start", analyst="Ann Lee", approval="yes", approver=approver)
            assert (rejected.status, problem in rejected.text, 'value="Ann Lee"' in rejected.text) == (422, True, True)

        done = owner.send("/start", analyst="Ann Lee", manager="Ann Lee", approval="yes", approver="Bob")

        assert is_approval_required(tmp_path)
        assert [(each.name, set(each.roles)) for each in pages.people.users.colleagues()] == [
            ("Ann Lee", {"reader", "data manager", "asker"}),
            ("Bob", {"reader", "approver"}),
        ]
        ann, word = Visitor(pages), re.search(r"word=([\w-]+)", done.text)[1]
        ann.enter("/login/invited", ann.device.make(ann.challenge()), word=word)
        assert "Drop a table here" in ann.get("/").text
        assert "word=" not in owner.send("/start", analyst="Eve", approval="no").text  # it is done only once
        assert owner.get("/").status == 200
