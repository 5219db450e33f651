"""What follows the manual's pages fails if a command fails, or prints something else than its page shows."""

import pytest
from pages import Page, Printed, Shell

PAGE = Page("""# Title
```python title="a.py"
# no heading
```
## Run
```sh
word=tumours
```
```sh
echo "$word: model 5, loss 0.25"
```

```text
tumours: model 5, loss 0.31
```
""")


def test_a_page_has_files_and_steps_with_their_output():
    assert PAGE.files == {"a.py": "# no heading\n"}
    assert [(step.heading, step.shown) for step in PAGE.steps] == [
        ("Run", ""),
        ("Run", "tumours: model 5, loss 0.31\n"),
    ]


@pytest.mark.parametrize(
    ("shown", "is_printed"),
    [
        ("Org1MSP  has model 5: 90c4a19672abf0cd, loss -0.4", True),
        ("Org1MSP has model 5: 90c4a19672abf0cd…", True),
        ("Org2MSP has model 5: …", False),
        ("Org1MSP has model 4: …", False),
        ("Org1MSP has model 5", False),
        ("Org1MSP …\nOrg1MSP …", False),
    ],
)
def test_only_digests_and_longer_numbers_may_differ(shown, is_printed):
    printed = Printed("Org1MSP has model 5: 0123456789abcdef, loss 1,200.5\n", "")

    assert (printed.lacks(shown) == []) == is_printed


@pytest.mark.parametrize(
    ("changes", "complaint"),
    [
        ({"word=tumours": "word=digits"}, "did not print"),
        ({"word=tumours": "false\nword=tumours"}, "failed"),
        ({"word=tumours": "word=tumours; python -c 1/0 & wait"}, "ZeroDivisionError"),
    ],
)
def test_a_shell_keeps_its_variables_and_notices_what_goes_wrong(tmp_path, changes, complaint):
    with Shell(tmp_path) as shell:
        shell.follow(PAGE.steps)
        with pytest.raises(AssertionError, match=complaint):
            shell.follow(PAGE.replacing(changes).steps)


def test_preloaded_programs_share_one_import_but_have_their_own_arguments_draws_and_statuses(tmp_path):
    (tmp_path / "library.py").write_text("print('imported', file=open('imports', 'a'), flush=True)")
    (tmp_path / "job.py").write_text(
        "import os, sys, library, numpy\n"
        "print(os.environ['WORD'], input(), numpy.random.random(), flush=True)\n"
        "os.kill(os.getpid(), 9) if sys.argv[1] == 'killed' else sys.exit(3)"
    )
    with Shell(tmp_path) as shell:
        shell.run("export PYTHONPATH=.")
        shell.preload("library", "numpy.random")
        first = shell.run("WORD=one python job.py killed || echo $?; wait").out.split()
        second = shell.run("WORD=two python job.py fails || echo $?").out.split()

    assert first.pop(2) != second.pop(2)
    assert (first, second) == (["one", "y", "137"], ["two", "y", "3"])
    assert (tmp_path / "imports").read_text() == "imported\n"
