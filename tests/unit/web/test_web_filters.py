"""The template filters of the web interface."""

from fabric_fl.web.filters import coded


def test_commands_in_a_sentence_are_set_as_code_and_nothing_else_becomes_markup():
    assert (
        coded("`a --b 1 < 2` takes <b>it</b>, not `")
        == "<code>a --b 1 &lt; 2</code> takes &lt;b&gt;it&lt;/b&gt;, not `"
    )
