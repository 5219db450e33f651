"""Render a page as one self-contained HTML file, which works offline and sends nothing."""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Mapping
from typing import Any

from markupsafe import Markup

from fabric_fl.web.rendering import STATIC, environment, styles
from hlf.osutil.harmless_text import harmless


def render_standalone(template: str, script: str, data: Any, values: Mapping[str, Any]) -> str:
    """Return an HTML page with its styles, one script and the script's data embedded.

    Its Content Security Policy allows only that script and those styles, and no network access.

    Args:
        template: Name of a template that extends `alone.html`.
        script: The name of a file in `static`.
        data: Data for the script, embedded as JSON.
        values: Variables for the template.
    """
    code, style = (STATIC / script).read_text(encoding="utf-8"), styles("page.css", "more.css")
    policy = (
        f"default-src 'none'; script-src {_csp_hash(code)}; style-src {_csp_hash(style)}; base-uri 'none'; "
        "form-action 'none'"
    )
    shared = {"styles": style, "script": Markup(code), "policy": policy, "data": embedded_json(data)}  # noqa: S704 -- our own file
    return environment().get_template(template).render(dict(values) | shared)


def embedded_json(data: Any) -> Markup:
    """Return data as JSON that is safe to embed in HTML."""
    text = json.dumps(data, ensure_ascii=False, separators=(",", ":"))
    text = harmless(text, escape=lambda character: json.dumps(harmless(character))[1:-1])  # The script shows it.
    return Markup(text.replace("&", "\\u0026").replace("<", "\\u003c").replace(">", "\\u003e"))  # noqa: S704 -- no markup is left


def _csp_hash(text: str) -> str:
    """Return the SHA-256 source expression that allows an inline script or style in a Content Security Policy."""
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"
