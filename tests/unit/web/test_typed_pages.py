"""Each template uses exactly the fields of its page's class, and each field has a line of help."""

import ast
import dataclasses
import inspect
import textwrap
from functools import cache
from itertools import pairwise

import pytest
from jinja2 import meta, nodes
from loading import subclasses

from fabric_fl import web
from fabric_fl.web.frame import Frame
from fabric_fl.web.rendering import Page, environment

TEMPLATES = environment()
PAGES = [page for page in subclasses(Page, web) if hasattr(page, "template")]


def fields(kind):
    return {field.name for field in dataclasses.fields(kind)}


@cache
def parsed(template):
    return TEMPLATES.parse(TEMPLATES.loader.get_source(TEMPLATES, template)[0])


def tree(template):
    """Return a template and all that it extends, includes or imports."""
    others = filter(None, meta.find_referenced_templates(parsed(template)))
    return {template, *(each for other in others for each in tree(other))}


@cache
def read(template):
    return meta.find_undeclared_variables(parsed(template))


@cache
def defined(template):
    """Return the names that a template sets itself."""
    top = parsed(template)
    assigned = (each.target for each in top.find_all((nodes.Assign, nodes.AssignBlock)))
    return {
        *(name.name for target in assigned for name in (target, *target.find_all(nodes.Name)) if hasattr(name, "name")),
        *(name.name for block in top.find_all(nodes.With) for name in block.targets),
        *(macro.name for macro in top.find_all(nodes.Macro)),
        *(imported.target for imported in top.find_all(nodes.Import)),
    }


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.__name__)
def test_a_template_uses_all_fields_of_its_class_and_nothing_else(page):
    used = {name for template in tree(page.template) for name in read(template)}
    own = {name for template in tree(page.template) for name in defined(template)}
    in_frame = "base.html" in tree(page.template)

    assert used - own - fields(page) <= (fields(Frame) if in_frame else set())
    assert fields(page) - used == (set() if in_frame else fields(Page))  # only the frame reads what all pages have
    assert fields(page) & fields(Frame) == set()


@pytest.mark.parametrize("page", [*PAGES, Frame], ids=lambda page: page.__name__)
def test_each_field_has_a_line_of_help(page):
    body = ast.parse(textwrap.dedent(inspect.getsource(page))).body[0].body
    for line, following in pairwise([*body, None]):
        if isinstance(line, ast.AnnAssign):
            assert isinstance(following, ast.Expr), line.target.id


def test_each_template_with_the_frame_has_a_class():
    framed = {name for name in TEMPLATES.list_templates(["html"]) if "base.html" in tree(name)}
    assert framed - {"base.html"} == {page.template for page in PAGES} - {"newcomer.html"}
