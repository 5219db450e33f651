"""The caveat shown with every verified result: agreement of validators does not prove that inputs were correct."""

NOT_PROVEN = "This does not prove that each organisation sent correct numbers."
