"""Headers in ASCII are normalised by the same rules as other headers."""

from fl_device.words import heading


def test_each_ascii_character_counts_the_same_in_a_header_that_has_an_accent():
    for character in map(chr, range(128)):
        assert heading(f"Dose{character}2 é") == heading(f"Dose{character}2") + " é"
