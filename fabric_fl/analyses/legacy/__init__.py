"""The first generation of the analyses, whose options have no version `v`.

Only old tasks use the regressions and the summary. `survival` also computes every new survival task with `step`.
"""
