"""`column_statistics`: the pooled figures, and what keeps single records and organisations out of them."""

import json
import threading
from fractions import Fraction

import numpy as np
import pandas as pd
import polars as pl
import pytest
from hypothesis import given
from hypothesis import strategies as st
from network_in_memory import NAMES, network_in_memory

import fabric_fl as fl
from fabric_fl.analyses import encoding
from fabric_fl.disclosure.records.rules import OwnRules
from fabric_fl.jobs.approval_policy import ApprovalPolicy
from fabric_fl.learning import DataError
from fabric_fl.learning.columns.own_totals import OwnTotals
from fabric_fl.learning.columns.plan import WIDTH
from fabric_fl.learning.columns.values import FRACTION_BITS, Columns, exact_totals
from fabric_fl.workspace.approval_requests import RunInputs, request_approval
from fabric_fl.workspace.approvals import ON_PAPER, ApprovalMissing, Approvals
from fabric_fl.workspace.folder import Workspace
from hlf.profile import ParticipantFile


def table(count, seed):
    draw = np.random.default_rng(seed)
    columns = {
        "tiny": draw.normal(1e-3, 1e-3, count),
        "large": draw.normal(1e6 * seed, 1e6, count),
        "steady": draw.normal(1e6, 1e-2, count),
        "smokes": draw.random(count) < 0.3,
        "grade": draw.integers(-7, -3, count),
    }
    frame = pd.DataFrame(columns)
    frame[["tiny", "large"]] = frame[["tiny", "large"]].mask(draw.random((count, 2)) < 0.2)
    return frame


def tables(names=NAMES):
    return {name: table(40 * 4**seed, seed) for seed, name in enumerate(names)}


@pytest.fixture
def notices():
    return []


@pytest.fixture
def network(tmp_path, notices):
    with network_in_memory(tmp_path, notices, masked_only=True) as network:
        yield network


def test_the_statistics_are_those_of_the_pooled_records(network, notices):
    data = tables()
    pooled = pd.concat(data.values()).to_numpy(float)

    common = network.column_statistics("scales", data | {"East": pl.DataFrame(data["East"].to_dict("list"))})

    deviation = np.nanstd(pooled, axis=0)
    assert common.count.tolist() == np.count_nonzero(~np.isnan(pooled), axis=0).tolist()
    assert (abs(common.mean - np.nanmean(pooled, axis=0)) <= 1e-6 * deviation).all()
    assert (abs(common.deviation - deviation) <= 1e-6 * deviation).all()
    assert [notice for notice in notices if "waits for" not in notice] == []
    notices.clear()
    scaled = pd.concat(common.scale(own[["large", "grade"]]) for own in data.values())
    assert [*scaled.mean(), *scaled.std(ddof=0)] == pytest.approx([0, 0, 1, 1])
    np.testing.assert_array_equal(common.scale(pooled)[:, 1], scaled["large"])
    with pytest.raises(DataError, match="the array has 2 columns, and the statistics have 5"):
        common.scale(pooled[:, :2])

    assert network["South"].column_statistics("scales", data["South"][::-1]).mean.tolist() == common.mean.tolist()
    assert notices == []
    assert network["South"].column_statistics("scales", table(30, 9)).mean.tolist() == common.mean.tolist()
    assert "scales began with other data of yours" in notices[0]


@given(st.lists(st.floats(-9e18, 9e18) | st.just(np.nan), max_size=20))
def test_totals_are_exact(values):
    steps = [int(Fraction(value) * 2**FRACTION_BITS) for value in values if not np.isnan(value)]

    totals = exact_totals(np.array(values).reshape(-1, 1))

    assert totals == [(len(steps), sum(steps), sum(step * step for step in steps))]
    encoding.digits(np.array(totals[0], object) * 10**8, WIDTH)  # So many records still fit.


def test_a_column_that_two_organisations_fill_is_withheld_and_its_totals_are_never_sent(tmp_path, notices):
    data = tables((*NAMES, "West"))
    data["North"].loc[9:, ["steady", "large"]] = np.nan
    data["South"]["steady"] = np.nan

    with network_in_memory(tmp_path, notices, names=list(data)) as network:
        common = network.column_statistics("scales", data)
        models = [network["East"].model("scales", number).tensors.flat() for number in (1, 2)]

    assert common.organisations.tolist() == [4, 3, 2, 4, 4]
    assert common.mean[1] == pytest.approx(pd.concat(list(data.values())[1:])["large"].mean(), rel=1e-12)
    assert (common.count[2], np.isnan(common.mean[2])) == (0, True)
    assert [encoding.totals(model, 4, WIDTH)[9:12].tolist() for model in models] == [[0, 0, 0]] * 2
    assert "In scales, your organisation adds nothing to large, steady: it has fewer than 10 values there." in notices
    assert "withheld unless at least 3" in str(common)
    with pytest.raises(DataError, match="'steady' is withheld"):
        common.scale(data["East"])


def test_a_column_whose_totals_would_describe_a_few_people_is_withheld(network):
    cases = [(0, 0, 0), (1, 0, 0), (40, 40, 39), (20, 9, 4), (5, 5, 5), (10, 0, 30)]  # of 40 records at each
    data = {name: np.arange(40)[:, None] < np.array(cases)[:, place] for place, name in enumerate(NAMES)}

    common = network.column_statistics("scales", data)

    assert common.count.tolist() == [0, 0, 0, 0, 120, 120]
    assert common.mean[4:].tolist() == [15 / 120, 40 / 120]
    totals = encoding.totals(network["East"].latest("scales").tensors.flat(), 3, WIDTH)[:-1].reshape(6, 4).tolist()
    assert totals[:3] == [[3, 0, 0, 0]] * 3  # One person cannot be distinguished from none.
    assert totals[3][1:] == [0, 0, 0]
    assert "5 at each of three organisations, or 10 at each of two" in str(common)
    scaled = np.concatenate([common.scale(x[:, common.count > 0]) for x in data.values()])
    assert scaled.std(axis=0) == pytest.approx([1, 1])


@pytest.mark.parametrize("leasts", [(10, 50), (50, 10)])
def test_a_higher_least_does_not_reveal_the_totals_of_the_organisation_that_it_excludes(tmp_path, leasts):
    data = {name: table(40 if name == "North" else 60, seed)[["steady"]] for seed, name in enumerate((*NAMES, "West"))}
    with network_in_memory(tmp_path, [], names=list(data)) as network:
        first = network.column_statistics("first", data, least=leasts[0])

        with pytest.raises(DataError, match=r"fills the column 'steady' in .* could reveal its own totals"):
            network["North"].column_statistics("second", data["North"], least=leasts[1])
        assert network["North"].ledger.find_task("second") is None
        second = network.column_statistics("second", data, least=leasts[1], accept="revealed-update")

    assert abs(first.count - second.count).tolist() == [40]


def counts(private, task, frame, notices):
    own = OwnTotals(task, Columns.of(frame), 10, private, notices.append, may_reveal=True)
    return [column.values for column in own.totals()]


def test_a_second_task_does_not_reveal_a_few_new_records_or_values(tmp_path, notices):
    frame = table(130, 0)[["steady", "tiny"]].fillna(0)
    frame.loc[101:, "tiny"] = np.nan

    assert counts(tmp_path, "first", frame[:100], notices) == [100, 100]
    assert counts(tmp_path, "three-more", frame[:103], notices) == [100, 100]
    assert "3 new records wait until there are ten" in notices[0]
    assert counts(tmp_path, "one-more-value", frame, notices) == [130, 0]
    assert "adds nothing to tiny: too few of its values there differ" in notices[1]
    assert counts(tmp_path, "first", frame, notices) == [100, 100]  # as after a restart with a new export


def test_leaving_out_one_organisation_is_rejected_as_in_an_analysis(tmp_path):
    data = tables((*NAMES, "West"))
    with network_in_memory(tmp_path, [], names=list(data)) as network:
        network.column_statistics("all", data)

        with pytest.raises(fl.FabricFLError, match="revealed-update"):
            network.column_statistics("three", tables())


def stopped_call(me, *arguments, **options):
    """Create the task as the first organisation to arrive, and leave."""
    stop = threading.Event()
    stop.set()
    with pytest.raises(fl.FabricFLError, match="has no result, because your job was stopped"):
        me.column_statistics(*arguments, stop=stop, **options)


def test_an_organisation_joins_only_the_task_of_its_own_call_and_rules(tmp_path):
    own = table(40, 0)
    with network_in_memory(tmp_path, [], rules=OwnRules(least=5)) as network:
        north, south = network["North"], network["South"]
        stopped_call(north, "plain", own, masking=False)
        stopped_call(north, "small", own, least=5)
        south._member.rules = OwnRules(least=10)
        north.create_task("other", fl.weights_of([np.zeros(1)]))

        for task, data, options, said in (
            ("plain", own, {}, "plain exists already, and is not masked"),
            ("small", own, {}, "small has `least: 5`, and your participant.json asks for 10"),
            ("small", own, {"least": 10}, "has other organisations or settings than your call"),
            ("small", own.iloc[:, ::-1], {}, "column 1 of your data is 'grade', and in small it is 'tiny'"),
            ("small", own.iloc[:, :4], {}, "column 5 of your data is missing"),
            ("other", own, {}, "is a task of the kind weights"),
            ("new", own, {"organisations": ["North", "South"]}, "would have only North and South"),
            ("new", own, {"least": 0}, "`least` is 0"),
        ):
            with pytest.raises(fl.FabricFLError, match=said):
                south.column_statistics(task, data, **options)
        with pytest.raises(DataError, match=r"me\.column_statistics\('plain', data\)"):
            south.run("plain")
        assert south.ledger.find_task("new") is None


def test_two_organisations_need_masking_off_and_masked_only_forbids_that(network, tmp_path):
    data = {"North": np.arange(10), "South": np.arange(10, 30)}

    with pytest.raises(fl.FabricFLError, match="masked tasks only"):
        network.column_statistics("scales", data, masking=False)
    with network_in_memory(tmp_path / "plain", []) as plain:
        assert plain.column_statistics("scales", data, masking=False).mean.tolist() == [14.5]


def test_an_approver_reads_what_is_sent_and_nothing_is_sent_before(network, tmp_path):
    me, desk, data = network["South"], Workspace(tmp_path), tables()
    fields = {"schema": 1, "msp_id": me.msp_id, "channel": "fl", "chaincode": "fl", "private": "private"}
    (tmp_path / "participant.json").write_text(json.dumps(fields | {"store": "b", "stores": {}, "approval": "always"}))
    me._member.approvals = ApprovalPolicy(tmp_path, is_required=True)

    with pytest.raises(ApprovalMissing, match="fabric-fl approval ask scales"):
        me.column_statistics("scales", data["South"])
    assert me.ledger.find_task("scales") is None
    page = request_approval(
        desk, me.ledger, "scales", RunInputs(ParticipantFile.load(tmp_path / "participant.json")), "M"
    )
    assert "tiny, large, steady, smokes and grade" in " ".join(page.statement.plan)
    assert "their sum and the sum of their squares" in page.statement.leaves[0]
    Approvals(desk).approve("scales", page.digest, "Anna", ON_PAPER)
    assert network.column_statistics("scales", data).count[-1] == 840


def test_an_organisation_with_a_privacy_budget_does_not_join_without_noise(network):
    network["South"].declare("care", (np.eye(3), np.arange(3)), epsilon=3)

    with pytest.raises(fl.FabricFLError, match="FL-PRIVACY-NOISE"):
        network["South"].column_statistics("scales", table(40, 0))


@pytest.mark.parametrize(
    ("data", "said"),
    [
        ((np.eye(2), np.arange(2)), "pass only x"),
        (pd.DataFrame({"ward": ["secret", "b"]}), "'ward' holds something other than numbers"),
        (pd.DataFrame({"day": pd.to_datetime(["2020-01-01"])}), "'day' holds something other than numbers"),
        (pd.DataFrame([[1, 2]], columns=["a", "a"]), "two columns are called 'a'"),
        (np.array([1, np.inf]), "infinite"),
        (np.zeros((2, 2, 2)), r"the shape \[2, 2, 2\]"),
        ("patients.csv", "are a str"),
        ([[1, 2], [3]], "Pass an array"),
        (pd.DataFrame(), "no columns"),
    ],
)
def test_data_that_are_not_columns_of_numbers_are_rejected(data, said):
    with pytest.raises(DataError, match=said) as raised:
        Columns.of(data)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    "data",
    [
        pd.DataFrame({"a": pd.array([1, None], "Int64")}),
        pd.DataFrame({"a": pd.array([True, None], "boolean")}),
        pl.DataFrame({"a": [True, None]}),
        np.ma.array([1, 5], mask=[False, True]),
        [[1], [None]],
    ],
)
def test_each_librarys_missing_value_is_missing(data):
    np.testing.assert_array_equal(Columns.of(data).values, [[1], [np.nan]])


def test_members_are_told_of_a_column_whose_scale_differs_tenfold(network, notices):
    data = {name: table(100, 0) for name in NAMES}
    data["South"] = data["South"].assign(tiny=100 * data["South"]["tiny"], smokes=False, steady=1e6)

    network.column_statistics("scales", data)

    south, others = (data[name]["tiny"].std(ddof=0) for name in ("South", "North"))
    found = [notice for notice in notices if "tenfold" in notice]
    assert len(found) == 3
    assert sum(f"{south:.3g} against {others:.3g} in the column 'tiny'. Check" in notice for notice in found) == 1
