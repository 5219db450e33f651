"""A trainer whose program has ended early leaves a note, which only the jobs of a Flower App's task look for."""

from organisations import ORGANISATIONS, TASK

from fabric_fl.blobs import BlobStore
from fabric_fl.blobs.notes import note_name
from fabric_fl.learning.task_config import config_text
from fabric_fl.tasks.notices import APP_DIGEST

*OTHERS, ENDED = ORGANISATIONS


class EndedProgram:
    has_ended = True

    def observe(self, status):
        pass

    def await_turn(self, j):
        pass


def test_jobs_without_the_app_do_not_wait_for_a_trainer_that_has_ended(consortium):
    consortium.create_task(k=3, min_updates=2, rounds=2, patience_s=3600, config=config_text({APP_DIGEST: "0"}))
    notices, ended = [], consortium.participant(ENDED)
    ended._keep_pace_with(EndedProgram())

    consortium.run([*(consortium.participant(each, on_wait=notices.append) for each in OTHERS), ended])

    assert consortium.ledgers[ENDED].model(TASK, 2).included == tuple(OTHERS)
    assert any("trains no more, because its program has ended" in notice for notice in notices)
    assert consortium.stores[ENDED].note(note_name(f"{TASK}/ended", ENDED)).read() is None
    with consortium.participant(OTHERS[0]) as creator:
        assert "or had stopped early" in str(creator.result(TASK).scores)


def test_the_jobs_of_another_task_use_no_such_note(consortium, monkeypatch):
    names, used, own = {note_name(f"{TASK}/ended", each) for each in ORGANISATIONS}, set(), BlobStore.note
    monkeypatch.setattr(BlobStore, "note", lambda store, name: used.add(name) or own(store, name))
    consortium.create_task(k=3, min_updates=3, rounds=1)

    consortium.run()

    assert used
    assert not used & names
