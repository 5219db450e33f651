"""The tutorials with PyTorch run as they are printed, on devnet."""

import re

from pages import Page, Shell, output_of, own_network


def figures(pattern, printed):
    return [float(figure) for figure in re.findall(pattern, printed.out, re.MULTILINE)]


def test_the_pytorch_tutorial_ends_with_three_jobs_and_a_verified_model(tmp_path):
    page = Page.read("tutorial-pytorch.md")
    page.save_files(tmp_path)

    with own_network(tmp_path), Shell(tmp_path) as shell:
        printed = shell.follow(page.steps)

    simulation = output_of("simulate.py", printed)
    assert figures(r"accuracy (\S+)$", simulation)[-1] > 0.85
    assert 850 < sum(figures(r"^(?:North|South|East) +\S+ +(\d+)$", simulation)) <= 900
    (digest,) = set(re.findall(r"has model 5: (\w+)", output_of("job.py", printed).out))
    assert f"{digest}  {digest}  identical" in output_of("fabric-fl audit", printed).out
    assert f"Digest: {digest}" in output_of("models verify", printed).out
    benign, malignant = figures(r"malignancy (\S+)$", output_of("predict.py", printed))
    assert benign < 0.5 < malignant
