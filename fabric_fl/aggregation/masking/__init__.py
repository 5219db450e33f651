"""Masked updates: nobody reads one, and a quorum still recomputes their sum bit for bit.

Each pair of a group's members shares a secret. One adds the keystream that follows from it to its update, the other
subtracts it, and what remains in the sum of the whole group is the sum of the updates. In anything less, masks remain.

    keys.py        a member's key, and the secrets that it shares with the others for one round
    keystream.py   from secrets to masks
    weighting.py   a member's part of the sum, before it is masked
    sums.py        what validators do: the sum of a group, and the ordinary update that it is worth
    self_test.py   what a process checks of itself before it masks

References:
    Bonawitz et al. 2017, Practical Secure Aggregation for Privacy-Preserving Machine Learning: the pairwise masks.
"""
