"""The pages around training: home, the list, a comparison, a task's warnings, a payment and the closing report."""

import re
from functools import partial
from html import unescape
from importlib import import_module
from types import SimpleNamespace

import numpy as np
import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, caller
from mirrored import RecordedLedger
from network_in_memory import network_in_memory
from scenes import Consortium
from served_pages import ATTRIBUTES, Client, ServedPages

from fabric_fl import weights_of
from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.score_findings import IdleRounds, ScoreFindings
from fabric_fl.web.queries import findings, measurements
from fabric_fl.web.views import home, payment, training_list
from hlf.devnet.identity import Organization

SCORES = {ORG1: 9000, ORG2: 9000, ORG3: -9000}
HARMFUL = str(IdleRounds(scored=3, harmful=3))


def play(scenario, task, number, scores=SCORES, scorers=tuple(SCORES)):
    """Play a round in which the third hospital's update does harm. It has as many held-out records as both others."""
    for who, accuracy, records in ((ORG1, 0.8, 100), (ORG2, 0.9, 100), (ORG3, 0.1, 200)):
        metrics = {"accuracy": accuracy + number / 100, "loss": 1 / number, "num_examples": records}
        scenario.measured[who, number] = {name: round(value * 10**6) for name, value in metrics.items()}
    scenario.submit_and_reveal(number, task)
    for scorer in scorers:
        scenario.attest(scorer, number, task, scores=scores, new=scores)
    scenario.call(ORG1, "rounds:Commit", task, number, scenario.aggregate(number, task=task))
    for scorer in scorers:
        opening = scenario.score_opening(scorer, number, scores, task) | {"new": scores}
        scenario.call(scorer, "scores:Open", task, number, opening)
    scenario.call(ORG1, "rounds:Settle", task, number)


@pytest.fixture(scope="module")
def scenario():
    """Each round of `first` pays 360 tokens: 30 to each hospital for checking, and 135 to each useful update."""
    scenario = Consortium()
    scenario.create(id="first", budget=1440, rounds=4, scoring={"rule": "merit"})
    for number in (1, 2, 3):
        play(scenario, "first", number)
    scenario.create(id="second", budget=0, rounds=1, scoring={"rule": "merit"})
    play(scenario, "second", 1)
    return scenario


def serving(scenario, folder):
    return ServedPages(scenario.ledger, folder, Organization.create("org2", ORG2, client_attributes=ATTRIBUTES))


@pytest.fixture
def uncached(scenario, tmp_path):
    """Pages over a new copy, of which nothing has been computed yet."""
    with serving(scenario, tmp_path) as served:
        yield served


@pytest.fixture(scope="module")
def pages(scenario, tmp_path_factory):
    with serving(scenario, tmp_path_factory.mktemp("pages")) as served:
        yield served


def read(pages, path, status=200):
    pages.follow()  # Pages are cached until the ledger changes.
    answer = pages.get(path)
    assert answer.status == status, answer.text
    return " ".join(unescape(re.sub(r"(?s)<style.*?</style>|<[^>]+>", " ", answer.text)).split())


def test_home_shows_running_training_first_then_duties_tokens_and_questions(pages):
    text = read(pages, "/")

    expected = [
        "first running",
        "Round 4: 3 of 4 models Waiting for an update from Riverside Hospital",
        f"The updates of Lakeview Medical Centre were {HARMFUL}.",
        "University Clinic North 1.50 Lakeview Medical Centre 0.00",
        "second finished",
        "Waiting for you",
        "Your organisation has 495 tokens. Latest payments: 495 for first",
        "Log in to ask a question",
    ]
    places = [text.index(words) for words in expected]
    assert places == sorted(places)
    assert "Latest result" not in text


def test_training_tasks_have_their_own_list_and_stay_in_the_api(pages, monkeypatch):
    assert "No question has been asked yet" in read(pages, "/tasks")
    assert pages.get("/api/v1/questions").json["total"] == 2
    assert '<a href="/training" aria-current="page">' in pages.get("/tasks/first/pay").text

    monkeypatch.setattr(training_list, "_PAGE", 1)
    assert "second finished" not in read(pages, "/training")
    (older,) = re.findall(r'href="(\?[^"]+)">Older', pages.get("/training?task=first").text)
    text = read(pages, f"/training{unescape(older)}")
    assert "Compare first second finished" in text  # The ticked task can be compared with one on another page.
    assert "Older" not in text


def test_a_task_names_the_member_whose_updates_do_harm(pages):
    text = read(pages, "/tasks/first")

    assert text.index(f"The updates of Lakeview Medical Centre were {HARMFUL}.") < text.index("Accuracy , more")
    assert "Loss , less is better" in text
    assert "Loss over the rounds" not in text  # That is the title of charts that are folded away.
    assert "Lakeview Medical Centre 0.00 90 0 for training 90 for checking" in text


def curves(pages, path, metric):
    pages.follow()
    chart = pages.get(path).text.partition(f"<b>{metric}</b>")[2].partition("</figure>")[0]
    return re.findall(r'data-values="(.*?)"', chart)


@pytest.mark.parametrize("path", ["/tasks/first", "/tasks/first/report"])
def test_the_bold_line_and_the_headline_give_the_same_median(pages, path):
    *own, median = curves(pages, path, "Accuracy")

    assert own == ["0.81 0.82 0.83", "0.91 0.92 0.93", "0.11 0.12 0.13"]
    assert median == "0.81 0.82 0.83"
    assert re.search(r"right for 83 of 100 .* or the lower of the two middle values", read(pages, path))


@pytest.mark.parametrize("path", ["/", "/training"])
def test_lists_of_tasks_give_the_accuracy_of_the_headline(pages, path):
    assert "Accuracy 0.83 of the newest model, at first 0.81" in read(pages, path)


def test_a_long_task_is_drawn_from_its_first_to_its_newest_round(uncached, monkeypatch):
    monkeypatch.setattr(measurements, "_MAX_ROUNDS", 2)

    assert curves(uncached, "/tasks/first", "Loss")[-1] == "1.00 0.33"


def test_a_long_task_says_that_only_its_last_rounds_were_examined(uncached, monkeypatch):
    monkeypatch.setattr(findings, "_SCORES", 18)
    monkeypatch.setattr(findings, "_FEWEST_ROUNDS", 1)

    text = read(uncached, "/tasks/first")

    assert str(IdleRounds(scored=2, harmful=2)) in text
    assert "Only the last 2 rounds were examined" in text


def test_pages_say_whose_scores_are_missing_and_show_no_contribution(tmp_path):
    scenario = Consortium()
    scenario.create(id="first", budget=360, rounds=1, scoring={"rule": "merit"})
    play(scenario, "first", 1, scorers=(ORG1, ORG2))

    with serving(scenario, tmp_path) as served:
        texts = [read(served, f"/tasks/first{page}") for page in ("", "/pay", f"/pay/{ORG3}")]

    assert all("were harmful in 1 of 1 scored round. Its payment is not lower for that" in text for text in texts)
    assert all("gave no scores." in text and "There are no contribution scores" in text for text in texts[:2])


def test_a_comparison_has_one_line_for_each_task_and_the_settings_that_differ(pages):
    path = "/training/compare?task=first&task=second"

    assert curves(pages, path, "Loss") == ["1.00", "1.00 0.50 0.33"]
    assert "Newest loss 0.33 1.00 budget 1440 0 rounds 4 1 All other settings are the same." in read(pages, path)


@pytest.mark.parametrize(
    ("query", "status", "words"),
    [("", 422, "0 tasks"), ("task=first&task=first", 422, "1 task to"), ("task=first&task=none", 404, "none")],
)
def test_a_comparison_needs_two_tasks_that_exist(pages, query, status, words):
    assert words in read(pages, f"/training/compare?{query}", status)


def test_a_payment_begins_with_its_reason_and_folds_the_calculation_away(pages):
    text = read(pages, f"/tasks/first/pay/{ORG3}")

    assert (
        "Lakeview Medical Centre was paid 90 tokens: 90 for checking and 0 for training. "
        f"The updates of Lakeview Medical Centre were {HARMFUL}. Its contribution is 0.00, because the updates raised"
    ) in text
    assert '<details class="part"><summary>The calculation' in pages.get(f"/tasks/first/pay/{ORG3}").text
    assert "was paid nothing, because this task has no reward budget." in read(pages, f"/tasks/second/pay/{ORG1}")
    assert "Org9MSP" in read(pages, "/tasks/first/pay/Org9MSP", 404)


def test_a_payment_has_a_row_for_each_round_however_many_there_are(pages, monkeypatch):
    monkeypatch.setattr(payment, "_ROUNDS", 2)
    monkeypatch.setattr(import_module("fabric_fl.web.queries.pay"), "_EXPLAINED", 2)

    newest, earlier = (read(pages, f"/tasks/first/pay/{ORG1}{query}") for query in ("", "?before=2"))

    row = r"(\d) \+0.0090 1.50 135 30 165"
    assert (re.findall(row, newest), re.findall(row, earlier)) == (["3", "2"], ["1"])
    assert ("Earlier rounds" in newest, "Earlier rounds" in earlier) == (True, False)
    assert "was paid 495 tokens: 90 for checking and 405 for training." in earlier
    assert f"fabric-fl scores first --explain {ORG1}" in newest


def test_the_closing_report_has_contributions_payments_and_the_warning(pages):
    text = read(pages, "/tasks/first/report.html")

    assert "University Clinic North 3 of 3 1.50 405 90 495 Lakeview Medical Centre 3 of 3 0.00 0 90 90" in text
    assert f"The updates of Lakeview Medical Centre were {HARMFUL}." in text


def test_payments_and_curves_follow_the_ledger_round_by_round(tmp_path):
    scenario = Consortium()
    scenario.create(id="first", budget=240, rounds=2, scoring={"rule": "merit"})  # The ID of another ledger's task.
    with serving(scenario, tmp_path) as pages:
        assert "was paid nothing, because no round has been settled." in read(pages, f"/tasks/first/pay/{ORG1}")
        for number, words in ((1, "55 tokens: 10 for checking and 45"), (2, "110 tokens: 20 for checking and 90")):
            play(scenario, "first", number)
            assert words in read(pages, f"/tasks/first/pay/{ORG1}")
            assert curves(pages, "/tasks/first", "Loss")[-1].split() == ["1.00", "0.50"][:number]


def test_a_refresh_does_not_examine_the_scores_again(uncached, monkeypatch):
    examined = []
    monkeypatch.setattr(findings, "score_findings", lambda *given: examined.append(given) or ScoreFindings())

    for path in ("/tasks/first", "/tasks/first", "/tasks/first/pay"):
        read(uncached, path)

    assert len(examined) == 1


def test_a_validator_that_does_not_train_is_paid_in_the_report_too(tmp_path):
    scenario = Consortium()
    scenario.create(id="two", budget=120, rounds=1, trainers=[ORG1, ORG2], k=2, scoring={"rule": "merit"})
    play(scenario, "two", 1, {ORG1: 9000, ORG2: 9000})

    with serving(scenario, tmp_path) as pages:
        report, reason = read(pages, "/tasks/two/report"), read(pages, f"/tasks/two/pay/{ORG3}")

    assert "set 120 tokens aside. 120 of them were paid." in report
    assert "10 for checking and 0 for training. It does not train in this task." in reason


def test_the_tables_of_a_round_separate_training_from_checking(pages):
    spans, round_ = read(pages, "/tasks/first/pay"), read(pages, "/tasks/first/rounds/2")

    assert "Rounds 1 to 3: 360 tokens each Organisation Score For training For checking Tokens" in spans
    assert re.findall(r"0\.0090 (\d+ \d+ \d+)", spans) == ["135 30 165", "135 30 165", "0 30 30"]
    assert round_.count("165 135 for training 30 for checking") == 2
    assert "30 0 for training 30 for checking" in round_
    for path in ("/tasks/second/pay", "/tasks/second/rounds/1"):
        assert "for checking" not in read(pages, path).lower()


def test_home_lists_payments_of_all_kinds_in_the_order_in_which_they_were_made(tmp_path, monkeypatch):
    scenario = Consortium()
    ledgers = {who: FLLedger(Client(scenario.ledger.contract(caller(who))), patience=0) for who in SCORES}
    first, own, third = ledgers.values()

    def funds(who):
        return [entry.id for entry in own.entries(who)]

    scenario.create(id="first", budget=240, rounds=2, scoring={"rule": "merit"})
    for who in SCORES:
        scenario.mint(who, 500, f"for-{who.lower()}")
    first.publish_prices("prices", {"gpu-hour": 30})
    for name in ("done", "open", "refunded"):
        own.place_order(name, funds(ORG2), provider=ORG1, service="gpu-hour", version=1, quantity=2, job="Tune")
    third.transfer("z", funds(ORG3), ORG2, 7)
    play(scenario, "first", 1)
    own.confirm_order("done")
    first.refund_order(ORG2, "refunded")
    third.make_offer("sale", funds(ORG3), amount=40, price=1000, currency="EUR")
    own.take_offer(ORG3, "sale", "invoice")
    third.confirm_offer("sale", "invoice")
    own.approve("allow", ORG1, 9, expected=0)
    first.transfer_from("a", ORG2, funds(ORG2), ORG3, 9)
    first.transfer("between-others", funds(ORG1), ORG3, 11)
    scenario.submit(ORG1, 2, "first")  # This pays nothing, so the task does not move up.
    monkeypatch.setattr(home, "_SHOWN", 9)

    with serving(scenario, tmp_path) as pages:
        assert (
            "Latest payments: 9 transferred to Lakeview Medical Centre 40 bought from Lakeview Medical Centre "
            "60 paid for compute to Riverside Hospital 55 for first 7 received from Lakeview Medical Centre Transfer,"
        ) in read(pages, "/")


def test_a_consortium_without_tokens_is_told_how_to_issue_them(pages, tmp_path):
    with serving(Consortium(), tmp_path) as empty:
        assert "A majority of the members can issue some" in read(empty, "/tokens")
    assert "No tokens have been issued" not in read(pages, "/tokens")


def test_a_tasks_page_names_the_member_that_was_left_out(pages, tmp_path):
    scenario, both = Consortium(), (ORG1, ORG2)
    scenario.create(id="late", budget=0, rounds=1, min_updates=2, scoring={"rule": "none"})
    for who in both:
        scenario.submit(who, 1, "late")
    scenario.vote("close", 1, 0, *both, task="late")
    scenario.call(ORG1, "rounds:Seal", "late", 1)
    for act in (scenario.reveal, partial(scenario.attest, included=both)):
        for who in both:
            act(who, 1, "late")
    scenario.call(ORG1, "rounds:Commit", "late", 1, scenario.aggregate(1, both, "late"))

    with serving(scenario, tmp_path) as served:
        page = read(served, "/tasks/late")

    assert "The update of Lakeview Medical Centre was missing in 1 of 1 round that selected it." in page
    assert "that selected it" not in read(pages, "/tasks/first")


def test_pages_show_how_coarse_a_masked_tasks_figures_are_and_who_measured_them(tmp_path, monkeypatch):
    ledger = RecordedLedger((ORG1, ORG2, ORG3))
    monkeypatch.setattr("fl_chaincode.memory.MemoryLedger", lambda _: ledger)
    model = {"w": np.zeros(1, "f4")}
    own = {"model": model, "fit": lambda model, _: {"w": model["w"] + 1}, "examples": 40}
    with network_in_memory(tmp_path / "network", []) as network:
        network["North"].create_task("masked", weights_of(model), rounds=1, masking={"groups": 1})
        network.train("masked", holdout={"North": "scans"}, evaluate=lambda *_: {"loss": 0.5, "accuracy": 0.91}, **own)

    with serving(SimpleNamespace(ledger=ledger), tmp_path) as served:
        task, round_ = (read(served, f"/tasks/masked{page}") for page in ("", "/rounds/1"))

    assert "right for between 90 and 100 of 100 examples. Only one organisation measured this" in task
    assert "Accuracy , more is better; rounded, ±0.1" in task
    assert all("≈1.0" in text and "so ±0.1" in text and "1.000" not in text for text in (task, round_))
    assert "Accuracy at North" in task
    assert "Only North measured the accuracy." in round_
    assert not any("median" in text.lower() for text in (task, round_))
