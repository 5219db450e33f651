"""Debian's Chromium, driven over pages of our own on loopback."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

# The headless shell shows the same pages without a window around them, and takes a quarter less time.
CHROMIUM = shutil.which("chromium-headless-shell") or shutil.which("chromium")
needs_chromium = pytest.mark.skipif(CHROMIUM is None, reason="chromium is not on PATH: the pages were not looked at")
# Even without a screen, Chromium draws its own toolbar and address bar, and makes a new frame for each document. That
# takes half of its processor time.
_COSTLY_FEATURES = ("WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "RenderDocument")
# Playwright turns these off, among them those that would call other hosts. But only the last --disable-features counts.
_DISTURBING_FEATURES = (
    *("AimEnabled", "AvoidCorsURLLoaderRestartOnRedirect", "AvoidUnnecessaryBeforeUnloadCheckSync"),
    *("DestroyProfileOnBrowserClose", "HttpsFirstBalancedModeAutoEnable", "HttpsUpgrades", "LensOverlay"),
    *("MediaRouter", "NetworkTimeServiceQuerying", "OptimizationHints", "PaintHolding", "PreconnectToSearch"),
    *("SuppressFullscreenFromUnfocusedView", "ThirdPartyStoragePartitioning"),
)
_ARGUMENTS = (
    "--kiosk",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",  # whatever features are on
    f"--disable-features={','.join(_COSTLY_FEATURES + _DISTURBING_FEATURES)}",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)


@contextmanager
def browser(profile: Path) -> Iterator[Any]:
    """Start a headless browser with a new, empty profile."""
    from playwright.sync_api import sync_playwright

    # Chromium refuses to run as root with its sandbox
    sandbox = ["--no-sandbox"] if os.geteuid() == 0 else []
    with sync_playwright() as playwright:
        context = playwright.chromium.launch_persistent_context(
            profile, executable_path=CHROMIUM, headless=True, args=[*_ARGUMENTS, *sandbox], accept_downloads=True
        )
        context.set_default_timeout(60_000)
        try:
            yield context
        finally:
            context.close()


def serious_findings(page: Any, **options: Any) -> list[tuple[str, list[str]]]:
    """Run axe, which the page has loaded; return each rule that is seriously broken, with its first three elements."""
    # Every element is judged. Describing those that pass, and handing that over, would take longer than judging them.
    run = "options => axe.run(options).then(({violations, passes}) => ({violations, passes: passes.length}))"
    result = page.evaluate(run, {"resultTypes": ["violations"], **options})
    assert result["passes"]
    return [
        (rule["id"], [node["html"][:120] for node in rule["nodes"]][:3])
        for rule in result["violations"]
        if rule["impact"] in ("serious", "critical")
    ]


def unnamed_fields(page: Any) -> list[str]:
    """Return the roles of the fields, buttons and links for which a screen reader has no name."""
    roles = {"textbox", "searchbox", "combobox", "checkbox", "radio", "button", "link"}
    nodes = page.context.new_cdp_session(page).send("Accessibility.getFullAXTree")["nodes"]
    fields = [node for node in nodes if not node["ignored"] and node["role"]["value"] in roles]
    assert fields
    return [node["role"]["value"] for node in fields if not node.get("name", {}).get("value")]


def tab_to(page: Any, element: Any) -> None:
    """Press the Tab key until an element has the focus; for a radio button, until one of its group has it."""
    has_focus = "it => it === document.activeElement || it.type === 'radio' && it.name === document.activeElement.name"
    handle = element.element_handle()
    for _ in range(120):
        if handle.evaluate(has_focus):
            return
        page.keyboard.press("Tab")
    raise AssertionError(f"the Tab key does not reach {element}")
