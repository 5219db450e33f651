"""Where one block ends and the next begins."""

from __future__ import annotations

from hlf.channel.channelconfig import BatchSettings
from hlf.devnet.blockcutter import BlockCutter


class TestBlockCutter:
    """Transactions of ten bytes each; a batch prefers at most 35 bytes and holds at most four."""

    SETTINGS = BatchSettings(max_message_count=4, preferred_max_bytes=35)

    def test_a_batch_is_full_by_its_size_before_the_transaction_that_would_overflow_it(self) -> None:
        cutter = BlockCutter(self.SETTINGS)
        assert [cutter.ordered(name, 10) for name in (b"a", b"b", b"c")] == [[], [], []]
        assert cutter.ordered(b"d", 10) == [[b"a", b"b", b"c"]]
        assert len(cutter) == 1

    def test_a_batch_is_full_by_count(self) -> None:
        cutter = BlockCutter(self.SETTINGS)
        assert [cutter.ordered(name, 1) for name in (b"a", b"b", b"c", b"d")] == [
            [],
            [],
            [],
            [[b"a", b"b", b"c", b"d"]],
        ]
        assert len(cutter) == 0

    def test_an_oversized_transaction_gets_its_own_batch_after_the_pending_one(self) -> None:
        cutter = BlockCutter(self.SETTINGS)
        cutter.ordered(b"a", 10)
        assert cutter.ordered(b"huge", 36) == [[b"a"], [b"huge"]]
        assert cutter.ordered(b"huge", 36) == [[b"huge"]]

    def test_cut_returns_the_pending_batch_and_starts_an_empty_one(self) -> None:
        cutter = BlockCutter(self.SETTINGS)
        cutter.ordered(b"a", 30)
        assert cutter.cut() == [b"a"]
        assert cutter.cut() == []
        assert cutter.ordered(b"b", 30) == []
