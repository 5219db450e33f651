"""What agreement does not prove, said wherever people read that a result holds."""

NOT_PROVEN = "This does not prove that each organisation sent correct numbers."
