"""A seeded simulation of whole tasks under faults: the real jobs and the real contract, in one thread.

`scenario` draws the members and the task, `faults` what goes wrong, and `verdict` judges the outcome. `virtual_time`,
`chain`, `served` and `disk` stand in for the operating system, Fabric and the network. `history` runs all of it.

References:
    Zhou et al. 2021, FoundationDB: A Distributed Unbundled Transactional Key Value Store, section 4.
"""
