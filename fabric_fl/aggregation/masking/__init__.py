"""Secure aggregation with pairwise masks: single updates stay hidden, and validators recompute their sum exactly.

Each pair of members in a group shares a secret, from which both derive a keystream. One adds the keystream to its
update and the other subtracts it, so the masks cancel in the sum of the whole group. Any partial sum stays masked.

    keys.py        key agreement: a member's key, and its pairwise secrets for one round
    keystream.py   expands the secrets into masks
    weighting.py   weights, quantises and masks a member's update
    narrow.py      does the same with 16 bits, on a scale that follows the last committed change
    sums.py        the validators' side: sums a group's masked updates into its mean update
    self_test.py   a known-answer test that runs before a process masks anything

References:
    Bonawitz et al. 2017, Practical Secure Aggregation for Privacy-Preserving Machine Learning: the pairwise masks.
"""
