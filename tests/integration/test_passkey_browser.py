"""Logging in and approving with passkeys, in a browser with a virtual authenticator."""

import re

from approvals import ask
from authenticator import chromiums_passkeys
from browser import browser, needs_chromium
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.cli.support.icon import forwarding_file
from fabric_fl.web.auth.login import invitation_path
from fabric_fl.workspace.approvals import Approvals
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

ORGANISATION = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)


@needs_chromium
def test_an_invited_approver_logs_in_and_approves_on_a_phone_by_keyboard(tmp_path):
    desk = Workspace(tmp_path)
    asked = ask(desk)
    with ServedPages(None, tmp_path, ORGANISATION, desk=desk) as pages, browser(tmp_path / "profile") as context:
        _, word = pages.people.users.invite("Anna Weber", ["approver"], "Eve")
        page = context.new_page()
        page.set_viewport_size({"width": 390, "height": 844})
        chromiums_passkeys(page)
        home = f"http://localhost:{pages.port}"
        page.goto(home + invitation_path(word))
        page.get_by_role("button", name="Make my passkey").press("Enter")
        page.get_by_role("button", name="Log out").press("Enter")
        page.wait_for_url("**/login")
        page.get_by_role("button", name="Log in").press("Enter")
        page.get_by_role("button", name="Log out").wait_for()

        page.goto(f"{home}/tasks/heart/approval")
        assert page.evaluate("document.documentElement.scrollWidth") <= 390
        while page.evaluate("document.activeElement.textContent") != "Approve":
            page.keyboard.press("Tab")
        page.keyboard.press("Enter")
        page.get_by_role("heading", name="Anna Weber has approved this").wait_for()
        assert Approvals(desk).current_approval("heart").asked == asked
        assert len(re.findall(rb"/Type\s*/Page\b", page.pdf(format="A4"))) <= 2


@needs_chromium
def test_a_log_in_link_stays_out_of_addresses_and_failures_name_their_cause(tmp_path):
    with (
        ServedPages(None, tmp_path, ORGANISATION, desk=Workspace(tmp_path)) as pages,
        browser(tmp_path / "profile") as context,
    ):
        page, addresses, link = context.new_page(), [], pages.log_in().link
        page.on("request", lambda request: addresses.append(request.url.partition("#")[0]))
        page.goto(forwarding_file(tmp_path, link), wait_until="commit")
        page.get_by_role("button", name="Continue").click()
        page.get_by_role("button", name="Log out").wait_for()
        assert link.partition("=")[2] not in "".join(addresses)

        page.route("**/files?*", lambda route: route.fulfill(status=413, body="<h1>Request Entity Too Large</h1>"))
        held = []  # The table is chosen before the page's script has arrived.
        page.route("**/page.js*", held.append)
        with page.expect_request("**/page.js*"):
            page.reload(wait_until="commit")
        page.set_input_files("input[type=file]", {"name": "ward.csv", "mimeType": "text/csv", "buffer": b"a,b"})
        held[0].continue_()
        page.unroute("**/page.js*")
        page.get_by_text("client_max_body_size").wait_for()

        page.goto(f"http://localhost:{pages.port}/login")
        said = "WebAuthn is not supported on sites with TLS certificate errors."  # Chromium's own words
        failing = f"() => Promise.reject(new DOMException({said!r}, 'NotAllowedError'))"
        page.evaluate(f"() => {{ navigator.credentials.get = {failing}; }}")
        page.get_by_role("button", name="Log in").click()
        page.get_by_text("does not trust the page's TLS certificate").wait_for()
