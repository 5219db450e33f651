"""Run histories, and print those with findings. Run it in tests/support: `python -m simulator 1 100`."""

import argparse
import json
from collections import Counter

from .batch import run_seeds
from .history import History

parser = argparse.ArgumentParser(prog="python -m simulator", description=__doc__)
parser.add_argument("first", help="the first seed, or a history's record as JSON")
parser.add_argument("last", type=int, nargs="?", help="the last seed; without it, the whole history is printed")
options = parser.parse_args()

if options.last is None:
    is_seed = options.first.isdigit()
    history = History.of_seed(int(options.first)) if is_seed else History.of_record(json.loads(options.first))
    print(history.scenario, *history.lines, sep="\n")
    raise SystemExit(bool(history.verdict.findings))

totals = Counter()
for counts, report in run_seeds(range(int(options.first), options.last + 1)):
    totals += counts + Counter({"histories with findings": bool(report)})
    if report:
        print(report, flush=True)
print(*(f"{count:7} {name}" for name, count in sorted(totals.items())), sep="\n")
raise SystemExit(bool(totals["histories with findings"]))
