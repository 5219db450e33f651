"""Every message of a linked analysis equals that of a slow program written from crossing-protocol.md."""

from __future__ import annotations

import independent_crossing
import numpy as np
import pytest
from crossed import NAMES, OPENED, Meeting, brought, totals

from fabric_fl.analyses.linked import mpc, regressions
from fabric_fl.analyses.linked.errors import CrossingError
from fabric_fl.analyses.linked.party import LinkedPlan

PEOPLE = 260


@pytest.fixture(autouse=True)
def few(monkeypatch):
    """Let so few people pass that Python's integers are quick enough."""
    monkeypatch.setattr(regressions, "MIN_PEOPLE", 100)
    monkeypatch.setattr(regressions, "PEOPLE_PER_SUM", 5)


def meeting(owners: tuple[str, ...], *, logistic: bool, numbers: tuple[int, ...] = ()) -> Meeting:
    """A round about random people, of whom each table lacks some; the columns in `numbers` are numbers."""
    generator = np.random.default_rng(len(owners))
    columns = []
    for place, _ in enumerate(owners):
        if place in numbers:
            columns.append(np.rint(generator.normal(size=PEOPLE) * 2 ** (13 if logistic else 16)).astype(np.int64))
        else:
            columns.append((generator.random(PEOPLE) < 0.5).astype(np.int64))
    bits = tuple((13 if logistic else 16) * (place in numbers) for place in range(len(owners)))
    plan = LinkedPlan(logistic, owners, bits, dict.fromkeys(owners, PEOPLE), rules=2, least=5)
    tables = {}
    for owner in dict.fromkeys(owners):
        people = generator.permutation(PEOPLE)[: PEOPLE - 20].tolist()

        def words(person: int, owner: str = owner) -> list[tuple[str, ...]]:
            number = () if person % 5 == len(owner) % 5 else (str(person),)  # then the name alone tells
            return [number, ("same", "name") if person % 50 == 0 else (f"name{person}", "1980-12-31")]

        own = [column for column, known in zip(columns, owners, strict=True) if known == owner]
        tables[owner] = brought(own, people, words)
    return Meeting(plan, tables)


def independent(met: Meeting) -> independent_crossing.Round:
    holders, order, seen = {}, [], dict.fromkeys(NAMES, 0)
    for owner, table in met.brought.items():
        bits = [met.plan.bits[place] for place in met.plan.of(owner)]
        rows = table.columns.view(np.int64).tolist()
        holders[NAMES.index(owner)] = independent_crossing.Holder([list(record) for record in table.keys], rows, bits)
    for owner in met.plan.owners:
        order.append((NAMES.index(owner), seen[owner]))
        seen[owner] += 1
    privates = [key.private for key in met.keys]
    return independent_crossing.Round("joint", 1, OPENED, NAMES, privates, holders, order)


@pytest.mark.parametrize(
    ("owners", "logistic", "numbers"),
    [
        (("OrgB", "OrgD", "OrgB"), False, (1, 2)),
        (("OrgC", "OrgA"), True, ()),
        (("OrgB", "OrgC", "OrgC", "OrgD", "OrgB"), True, (1,)),
        (("OrgD", "OrgA", "OrgB", "OrgC"), True, (0,)),
    ],
    ids=["linear", "two holders", "three holders", "four holders"],
)
def test_every_message_matches_the_independent_implementation(owners, logistic, numbers):
    met = meeting(owners, logistic=logistic, numbers=numbers)
    outcomes = met.run()
    slow = independent(met)
    for number, expected in slow.messages("logistic" if logistic else "linear"):
        assert met.messages[number].keys() == expected.keys()
        assert [name for name in expected if met.messages[number][name] != expected[name]] == []
    assert number == max(met.messages)
    assert totals(outcomes)["sums"].reshape(len(owners) + 1, -1).tolist() == slow.opened_sums
    if logistic:
        assert {outcome.beta.tobytes() for outcome in outcomes} == {np.array(slow.beta).tobytes()}


def test_revealed_sums_equal_those_of_the_joined_table():
    met = meeting(("OrgB", "OrgC", "OrgD", "OrgB"), logistic=False, numbers=(1, 3))
    sums = totals(met.run())["sums"].reshape(5, 5)
    known = {}
    for owner, table in met.brought.items():
        for record, values in zip(table.keys, table.columns.view(np.int64).T.tolist(), strict=True):
            for rule, key in enumerate(record):
                known.setdefault((rule, key), {}).setdefault(owner, []).append(values)
    # nobody is matched by the shared name; whoever lacks a number somewhere is matched by the name, one table at a time
    rows = joined(met)
    table = np.array([[1, *row] for row in rows], object)
    assert sums.tolist() == (table.T @ table).tolist()
    assert len(rows) == sums[0, 0]


def joined(met: Meeting) -> list[list[int]]:
    """Join the tables by plain look-ups: the number, or else name and date, where both have one that is their own."""
    first, *others = dict.fromkeys((met.plan.owners[-1], *NAMES))
    others = [owner for owner in others if owner in met.brought]
    places = {}
    for other in others:
        matched: dict[int, int] = {}
        for rule in (0, 1):
            one, two = ([record[rule] for record in met.brought[owner].keys] for owner in (first, other))
            for i, key in enumerate(one):
                if key and one.count(key) == two.count(key) == 1 and i not in matched:
                    j = two.index(key)
                    if j not in matched.values():
                        matched[i] = j
        places[other] = matched
    rows = []
    for i in range(len(met.brought[first].keys)):
        if all(i in places[other] for other in others):
            at = {first: i} | {other: places[other][i] for other in others}
            own = {
                owner: iter(met.brought[owner].columns.view(np.int64)[:, place].tolist()) for owner, place in at.items()
            }
            rows.append([next(own[owner]) for owner in met.plan.owners])
    return rows


def test_messages_do_not_depend_on_the_row_order():
    met = meeting(("OrgB", "OrgC", "OrgB"), logistic=False)
    met.run()
    table = met.brought["OrgC"]
    turned = type(table)(table.keys[::-1], np.ascontiguousarray(table.columns[:, ::-1]))
    again = Meeting(met.plan, {**met.brought, "OrgC": turned})
    again.run()
    assert again.messages == met.messages


# What is refused


def refused(columns: list[np.ndarray], *, people: int = 400, least: int = 10) -> str:
    """What the others say of the columns that one holder brings."""
    generator = np.random.default_rng(1)
    owners = (*["OrgC"] * len(columns), "OrgA")
    plan = LinkedPlan(False, owners, (0,) * len(owners), dict.fromkeys(owners, people), rules=2, least=least)
    answers = (generator.random(people) < 0.4).astype(np.int64)
    tables = {"OrgA": brought([answers], range(people)), "OrgC": brought(columns, range(people))}
    with pytest.raises(CrossingError) as caught:
        Meeting(plan, tables).run()
    assert "OrgC" in caught.value.message
    return caught.value.code


def yes_for(*people: int) -> np.ndarray:
    column = np.zeros(400, np.int64)
    column[list(people)] = 1
    return column


HALF = yes_for(*range(0, 400, 2))


def test_a_column_with_one_yes_is_refused():
    assert refused([yes_for(7)]) == "FL-CROSS-GROUPS"


def test_two_columns_that_differ_in_one_person_are_refused():
    assert refused([HALF, HALF ^ yes_for(9)]) == "FL-CROSS-GROUPS"


def test_three_columns_of_which_a_sum_is_one_person_are_refused():
    a, b = yes_for(*range(100)), yes_for(*range(100, 200))
    assert refused([a, b, a + b - yes_for(5)]) == "FL-CROSS-GROUPS"


def test_numbers_that_add_up_like_zeros_and_ones_are_refused():
    column = HALF.copy()
    column[1], column[3] = 7, -6  # Σx is as if one more had said yes
    assert refused([column]) == "FL-CROSS-GROUPS"


def test_large_numbers_whose_squares_vanish_modulo_2_64_are_refused():
    column = HALF.copy()
    column[[1, 3, 5, 7]] = [1963474363, 1445272397, 3090337643, 1718287944]
    assert sum(int(number) ** 2 for number in column) == 2**64 + int(column.sum())
    assert refused([column]) == "FL-CROSS-GROUPS"


def test_too_many_columns_for_few_people_are_rejected_before_any_column_is_sent():
    generator = np.random.default_rng(2)
    columns = [(generator.random(400) < 0.5).astype(np.int64) for _ in range(37)]
    assert refused(columns) == "FL-CROSS-FEW"


def test_more_records_than_were_agreed_are_refused_before_anything_is_compared():
    met = meeting(("OrgB", "OrgC", "OrgB"), logistic=False)
    plan = LinkedPlan(False, met.plan.owners, met.plan.bits, {"OrgB": PEOPLE, "OrgC": 100}, rules=2, least=5)
    few = Meeting(plan, met.brought)
    with pytest.raises(CrossingError, match="OrgC has 240 records") as caught:
        few.run()
    assert caught.value.code == "FL-CROSS-MANY"
    assert max(few.messages) == 2


@pytest.mark.parametrize("shape", [(0,), (1,), (8192,), (3, 10_001)])
def test_a_stream_of_any_length_is_one_keystream(shape):
    numbers = mpc.stream(bytes(32), "label", shape)

    assert numbers.shape == shape
    assert numbers.ravel().tolist() == independent_crossing.S(bytes(32), "label", numbers.size)
