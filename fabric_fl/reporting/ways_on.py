"""Say whom a task waits for, and the ways on. Jobs, `todo`, `task show`, `doctor` and the pages all ask `task_wait`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property, partial
from urllib.parse import urlencode

from fabric_fl._util.command_text import command_line
from fabric_fl.disclosure.sums.consent import consent_command, members_of, plain_senders
from fabric_fl.disclosure.sums.masked_weights import MaskedTasks, has_masked_relative
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger, LedgerFormatError
from fabric_fl.ledger.display_names import all_of, capitalised, joined
from fabric_fl.ledger.refusals import unfetched_again
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.ledger.taskgroup import has_expired, name_of
from fabric_fl.ledger.waiting import (
    Away,
    NewPatients,
    Restored,
    Standstill,
    Wait,
    WithoutConsent,
    WithoutUpdate,
    declined,
    kept_sitting_out,
    stopped,
    waits,
    who_left,
)
from fabric_fl.notices.plain_updates import WHO_READS_PLAIN
from fabric_fl.reporting.actions import Button, cancel_button, holds_out, start_button
from fabric_fl.reporting.masking_notice import RESTART_LIMITS, sitting_out_notice
from fabric_fl.reporting.series_names import next_name
from fl_chaincode.records import OPEN, WAITING, Task
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE

_LOST_KEY_HINT = "If a masking key is lost, its owner may have it in a backup of the private folder."


@dataclass(frozen=True)
class WayOn:
    """Something that lets a task, or its successor, go on.

    Attributes:
        what: The instruction, such as "continue heart without Org4MSP".
        who: The MSP IDs of the organisations that can do it.
        price: What it costs or reveals, in whole sentences; "" if nothing.
        command: The command that does it.
        button: The same as a button of the web interface, if there is one.
    """

    what: str
    who: tuple[str, ...]
    price: str
    command: str
    button: Button | None = None

    @property
    def sentence(self) -> str:
        """Who can do what with which command, and the price."""
        return joined(" ", filter(None, (all_of(self.who) + " can " + self.what + f": `{self.command}`.", self.price)))


class TaskWait:
    """What a task waits for.

    Attributes:
        wait: The step that is missing, and the organisations that have yet to take it.
        is_stuck: Whether no running job can end this wait, so that somebody must take the first way on.
    """

    def __init__(self, wait: Wait, find_ways: Callable[[], Iterable[WayOn]] = tuple) -> None:
        self.wait, self._find_ways = wait, find_ways
        self.is_stuck = isinstance(wait, Standstill) and not isinstance(wait, NewPatients)

    @cached_property
    def ways(self) -> tuple[WayOn, ...]:
        """The ways on other than waiting, the best first. None of them needs the consent of an absent member."""
        return tuple(self._find_ways())

    @property
    def advice(self) -> str:
        """The ways on, in whole sentences; "" if there are none."""
        return joined(" ", (way.sentence for way in self.ways))


FindWait = Callable[[FLLedger, TaskStatus], TaskWait | None]
"""`task_wait`, with what a job knows beyond the ledger."""


def task_wait(
    ledger: FLLedger, status: TaskStatus, *, is_restored: bool = False, is_simulated: bool = False
) -> TaskWait | None:
    """Return whom a task waits for, and the ways on; None if it has expired, or has ended and is settled.

    Args:
        ledger: The ledger, or a local copy of it.
        status: The task's status.
        is_restored: Whether the caller's private folder shows that the ledger has gone back to a backup of this task.
        is_simulated: Whether all organisations are the user's own, whose jobs need no consent on the ledger.
    """
    task, wait = status.task, None if has_expired(status) else next(iter(waits(status)), None)
    if wait is None or status.finished or status.ending:
        return None if wait is None else TaskWait(wait)
    if stop := stopped(ledger, status):
        return TaskWait(stop, lambda: [continuation(ledger, task, stop.organisations)])
    if is_restored:
        return TaskWait(Restored("update", task.trainers), lambda: [continuation(ledger, task)])
    if isinstance(wait, WithoutUpdate):
        return TaskWait(wait, lambda: [continuation(ledger, task, hint=_LOST_KEY_HINT)])
    if isinstance(wait, NewPatients):
        return TaskWait(wait)
    if isinstance(wait, Standstill):
        return TaskWait(wait, lambda: [_end(task, f"end {name_of(task)}", _why_unselected(task))])
    if away := _away(ledger, status, wait):
        return TaskWait(away, lambda: [_without_away(ledger, status, away.organisations)])
    if not is_simulated and (members := _unconsenting(ledger, status)):
        return TaskWait(WithoutConsent("consent", members), partial(_consent_or_restart, ledger, task, members))
    return TaskWait(wait, partial(_optional_ways, ledger, status))


def current_waits(ledger: FLLedger, status: TaskStatus) -> tuple[Wait, ...]:
    """Return the wait of `task_wait` as a tuple, for a page that names declining members itself; () without a wait."""
    if (held := task_wait(ledger, status)) is None:
        return ()
    return waits(status) if isinstance(held.wait, Away) and not held.wait.has_left else (held.wait,)


def _why_unselected(task: Task) -> str:
    budget = " A trainer whose privacy budget cannot pay for the round is not selected." if task.privacy else ""
    return f"If a trainer is suspended, reinstate it instead.{budget}"


def _away(ledger: FLLedger, status: TaskStatus, wait: Wait) -> Away | None:
    """Return the wait for members that have left or declined, if the task cannot go on without them as it is."""
    task, is_joining = status.task, status.round.status == WAITING
    if wait.what not in ("join", "update", "exchange"):
        return None
    left = who_left(ledger)
    gone = left.union(declined(ledger, status))
    away = tuple(each for each in wait.organisations if each in gone)
    if not away or not (is_joining or gone.intersection(ledger.awaited(task.id, status.round.number))):
        return None
    if _can_start(status) and not gone.issuperset(status.absent):  # Others may still join.
        return None
    return Away(wait.what, away, left.issuperset(away))


def _can_start(status: TaskStatus) -> bool:
    task = status.task
    has_enough = len(task.trainers) - len(status.absent) >= task.min_updates
    return status.round.status == WAITING and task.masking is None and has_enough


def _without_away(ledger: FLLedger, status: TaskStatus, away: tuple[str, ...]) -> WayOn:
    task = status.task
    if not _can_start(status):
        return continuation(ledger, task, away)
    what = f"start {name_of(task)} without " + all_of(away)
    return WayOn(what, (task.sponsor,), "", command_line("task", "start", task.id), start_button(task.id))


def _unconsenting(ledger: FLLedger, status: TaskStatus) -> tuple[str, ...]:
    """Return the members without whose consent no job sends its first update."""
    task = status.task
    if status.head.j or status.round.status != OPEN or not (task.masking or has_masked_relative(ledger, task)):
        return ()
    with suppress(LedgerFormatError):  # The jobs report that.
        senders = None if task.masking else plain_senders(ledger, task)
        members = members_of(MaskedTasks.begun(ledger).without_consent(task, senders))
        return tuple(each for each in members if each not in status.submitted)
    return ()


def _consent_or_restart(ledger: FLLedger, task: Task, members: tuple[str, ...]) -> Iterator[WayOn]:
    if who_left(ledger).isdisjoint(members):
        price = "The sums of this task, minus those of earlier ones, then reveal that organisation's update."
        yield WayOn(f"agree to what {name_of(task)} reveals", members, price, consent_command(task.id))
    yield continuation(ledger, task, restart=True)


def _optional_ways(ledger: FLLedger, status: TaskStatus) -> Iterator[WayOn]:
    """Yield how to do without members that may well come back, or whose partners sit out."""
    task, round_ = status.task, status.round
    absent = unfetched_again(ledger, status)
    if task.masking is not None and 0 < len(status.absent) <= len(task.trainers) - MIN_GROUP_SIZE:
        absent = status.absent
    elif status.submitted:  # Before the first update, nobody is late.
        absent = ledger.awaited(task.id, round_.number) or absent
    if absent:
        hint = "That is only needed for a member that is gone for good, because the task goes on when it is back."
        yield continuation(ledger, task, absent, hint=hint)
        if round_.groups and not set(absent) <= set(round_.validators):  # Only a validator can report a lost key.
            yield continuation(ledger, task, hint=f"That gives each trainer a new key. {_LOST_KEY_HINT}")
    elif way := way_for_idle_group(ledger, status):
        yield way


def way_for_idle_group(ledger: FLLedger, status: TaskStatus) -> WayOn | None:
    """Return how a masking group that keeps sitting out can train again, while others go on; None if none does."""
    task = status.task
    if len(task.groups) < 2 or status.finished or status.ending:
        return None
    if left := tuple(sorted(who_left(ledger).intersection(task.trainers))):
        hint = "The masking partners of " + all_of(left) + f" sit out all rounds of {task.id}."
        return continuation(ledger, task, left, restart=True, hint=hint)
    if members := kept_sitting_out(ledger, status):
        hint = f"{task.id} gets no update from " + all_of(members) + f". {_LOST_KEY_HINT} A new task has new keys."
        return continuation(ledger, task, hint=hint)
    return None


def remainder(task: Task, j: int) -> tuple[int, int]:
    """Return the rounds and the reward budget of a task that continues `task` from its model `j`, by default."""
    left = max(1, task.rounds - j)
    return left, task.budget * left // task.rounds


def continuation(
    ledger: FLLedger, task: Task, absent: tuple[str, ...] = (), *, restart: bool = False, hint: str = ""
) -> WayOn:
    """Return how a task's creator goes on in a new task, without anybody's consent; or else how it ends this one.

    Args:
        ledger: The ledger, which is only read.
        task: The task.
        absent: The members to leave out. If there are none, the new task only gives its trainers new masking keys.
        restart: Whether to start from new random values, even if the newest model would reveal no update.
        hint: Sentences with which the price begins.
    """
    name, remaining = next_name(ledger, task.id), set(task.trainers).difference(absent)
    if not remaining or not kind_of(task.model.kind).continues:
        return _ask_again(ledger, task, name, absent, hint)
    is_plain = task.masking is not None and len(remaining) < MIN_GROUP_SIZE
    partners: tuple[str, ...] = ()
    if not restart and (task.masking is not None or has_masked_relative(ledger, task)):
        with suppress(LedgerFormatError):  # Creating the new task will then fail, and explain why.
            known = MaskedTasks.begun(ledger, ending=task.id)
            partners = known.partners_to_sit_out(task, name, absent)
            restart = bool(known.exposed_by_next(task, name, remaining.difference(partners)))
    if restart and task.adds_up:  # Its sums are compared as an analysis's are, whatever the model.
        if not absent:  # The same task would meet the same obstacle.
            return _end(task, f"end {name_of(task)}", hint, "A new task needs other records or members, or consent.")
        return _ask_again(ledger, task, name, absent, hint)
    prices = [hint, sitting_out_notice(name, partners) if partners and not restart else ""]
    if is_plain:
        prices.append(f"Masks need three trainers, so {WHO_READS_PLAIN}. `--with ORG` for `--plain` keeps them.")
    if restart:
        prices.append(RESTART_LIMITS)
    flags = {"plain": is_plain, "restart": restart}
    words = [word for member in absent for word in ("--without", member)]
    command = command_line("task", "next", task.id, name, *words, *(f"--{flag}" for flag in flags if flags[flag]))
    given = {
        "task": task.id,
        "name": name,
        "without": " ".join(absent),
        **{flag: "yes" for flag in flags if flags[flag]},
    }
    verb = "restart" if restart else "continue"
    what = f"{verb} {name_of(task)} " + ("without " + all_of(absent) if absent else "in a new task")
    button = Button(capitalised(verb) + (" without them" if absent else " in a new task"), "go_on", given)
    if budget := remainder(task, ledger.head(task.id).j)[1]:
        button = replace(button, text=f"{button.text}, and lock {budget:,} tokens")
    return WayOn(what, (task.sponsor,), joined(" ", filter(None, prices)), command, button)


def _ask_again(ledger: FLLedger, task: Task, name: str, absent: tuple[str, ...], hint: str) -> WayOn:
    """Return the way on for a task that no other can continue, such as an analysis."""
    end, remaining = f"end {name_of(task)}", set(task.trainers).difference(absent)
    if not absent:
        return _end(task, f"{end}, and create it again", hint)
    newcomers = {f"newcomer-{number}" for number in range(MIN_GROUP_SIZE - len(remaining))} if task.masking else set()
    instead = ("with another organisation in place of " if newcomers else "without ") + all_of(absent)
    few = "A masked task needs at least three organisations." if newcomers else ""
    if kind_of(task.model.kind).is_counting and holds_out(task.to_json()):  # New training needs nobody's consent.
        page = "/tasks/new?" + urlencode({"again": name_of(task), "without": absent}, doseq=True)
        button = replace(cancel_button(task.id, "Start again without them"), page=page)
        return replace(_end(task, f"{end}, and create it again " + instead, hint, few), button=button)
    with suppress(LedgerFormatError):  # Creating the new task will then fail, and explain why.
        if MaskedTasks.begun(ledger, ending=task.id).exposed_by_next(task, name, remaining | newcomers):
            obstacle = "Together with earlier sums, the same question " + instead + " would reveal single updates."
            return _end(task, end, hint, obstacle, "It needs three new members, or the consent of those concerned.")
    return _end(task, f"{end}, and ask again " + instead, hint, few)


def _end(task: Task, what: str, *prices: str) -> WayOn:
    command = command_line("task", "cancel", task.id)
    return WayOn(what, (task.sponsor,), joined(" ", filter(None, prices)), command, cancel_button(task.id))
