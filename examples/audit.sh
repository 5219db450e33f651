#!/bin/sh
# Check a task from the query results that docs/audit/audit.md saves: sh audit.sh FOLDER
# Needs jq, bc and sha256sum. Exit code: 0 all matches, 1 something differs or is unpaid, 3 files are missing, 4 no check was made.
set -eu
work=$(mktemp -d)
status=4
trap 'rm -rf "$work"; exit $status' EXIT
cd "${1:?Name the folder with the saved query results.}"

if_saved() { if [ -f "$1" ]; then echo "$1"; else echo /dev/null; fi; }

# Runs a jq program with the saved records. Names and numbers are checked before bc reads them.
with_records() {
  jq -nr --slurpfile task task.json --slurpfile rounds rounds.json --slurpfile models models.json \
    --slurpfile scores scores.json --slurpfile updates updates.json --slurpfile attestations attestations.json \
    --slurpfile elections "$(if_saved elections.json)" --slurpfile consortium "$(if_saved consortium.json)" '
    def word: if test("\\A[A-Za-z0-9._-]+\\z") then . else error("not a name or digest: \(.)") end;
    def int: if type == "number" and . == floor then . else error("not an integer: \(.)") end;
    def one(f): [f] | if length == 1 then .[0] else error("a record is missing, or was saved twice") end;
    $task[0] as $task | $scores[0] as $scores | '"$1"
}

# Runs a jq program for each committed round, with its records.
each_round() {
  with_records '$rounds[0][] | select(.status == "committed") as $round
    | (.number | int) as $n | one($models[0][] | select(.round == $n)) as $model
    | one($scores.rounds[] | select(.round == $n)).settlement as $settlement
    | [$attestations[][] | select(.attestation | .round == $n and .attempt == $model.attempt
        and .result == $model.result and .model == $model.digest and .state == $model.state
        and (.included | sort) == ($model.included | sort) and .refused == $model.refused and .lengths == $model.lengths)] as $agreeing | '"$1"
}

# 1. Each included update and each model has the digest that the ledger records.
each_round '"\($model.digest | word) round \($n): the model", ($model.included[] as $member
  | one($updates[][].reveal | select(.round == $n and .participant == $member))
  | "\(.digest | word) round \($n): the update of \($member | word)")' > "$work/digests"
[ -s "$work/digests" ] || { echo "Nothing has been committed."; status=3; exit; }
: > "$work/missing"
while read -r digest what; do
  if [ ! -f "files/$digest" ]; then echo "MISSING $what" >> "$work/missing"; continue; fi
  actual=$(sha256sum < "files/$digest")
  [ "${actual%% *}" = "$digest" ] || echo "DIFFERS $what has another digest than the ledger records"
done < "$work/digests" > "$work/differs"

# 2. At least q validators attested the committed result, including all that the model and the settlement name.
each_round '($round.validators - ($round.validators - [$agreeing[].attestation.organisation])) as $agree
  | select(($agree | length) < ($round.q | int) or $model.attested_by + $settlement.scorers - $agree != [])
  | "DIFFERS round \($n): only \($agree) attested the committed result"' >> "$work/differs"

# The quorum is a majority of the validators. Both are the task's, until a quorum elects others for the next term.
with_records '[$elections[].records[].record] as $votes
  | foreach ($rounds[0] | sort_by(.number)[]) as $round ({now: ($task | {validators, q, term: 0})};
      .now as $before | .now = ($round | {validators, q, term})
      | ([$votes[] | select(.term == $before.term and .validators == $round.validators and .q == $round.q)
          | .organisation | select(IN($before.validators[]))] | unique | length) as $electors
      | .is_allowed = (.now == $before or ($round.term == $before.term + 1 and $electors >= $before.q));
    "DIFFERS round \($round.number | int): the quorum of \($round.q | int) among \($round.validators) is "
    + ((select(.is_allowed | not) | "not that of the task, and was not elected"),
       (select(2 * $round.q <= ($round.validators | length)) | "no majority")))' >> "$work/differs"
with_records '[$models[0][] | select(.j > 0).round] - [$rounds[0][] | select(.status == "committed").number]
  | "DIFFERS round \(.[] | int): it has a model, but is not committed"' >> "$work/differs"
each_round '($consortium[0].organisations // empty) as $members | ($members - ($members - [$agreeing[].attestation.organisation])) as $agree
  | select(2 * ($agree | length) <= ($members | length))
  | "WARNING round \($n): only \($agree | length) of the \($members | length) present members attested it"' > "$work/warnings"

# 3. Scores, contributions and payments, by the rules of docs/specification/protocol.md. jq sorts the scores and writes a program
# for bc, because products of scores are too large for jq's floating point. Arrays are indexed by trainer.
each_round 'select($settlement | not) | "DIFFERS round \($n): it is committed, but has not been scored and paid"' >> "$work/differs"
cat > "$work/program" <<'END'
define min(a, b) { if (a < b) return (a); return (b); }
define max(a, b) { if (a > b) return (a); return (b); }
define add(a, b) { return (max(1 - 2^53, min(2^53 - 1, a + b))); }
define grade(a, b) { if (b == 0) return (10^6); return (max(0, min(2 * 10^6, 10^6 * a / b))); }
define ratio(k) { auto n; if (typical[k] == 0) return (10^6)
  n = doubt[k]^2 / (typical[k] + apart[k] / 4); return (grade(own[k] + n, typical[k] + n)); }
define part(amount, i, count, cap) { auto j, total, left, ahead; if (weight[i] <= 0) return (0)
  for (j = 0; j < count; j++) total += max(0, weight[j])
  left = amount
  for (j = 0; j < count; j++) if (weight[j] > 0) {
    left -= amount * weight[j] / total
    if (amount * weight[j] % total + (j < i) > amount * weight[i] % total) ahead += 1
  }
  return (min(amount * weight[i] / total + (ahead < left), amount * cap / (100 * count))); }
END
each_round 'select($settlement) | $task.scoring as {$rule, $cap_percent, $checking_percent}
  | def at: . as $name | $task.trainers + $task.validators + [$rounds[0][].validators[]] | index($name) | int;
    def middle: sort | .[length / 2 | floor];
    def lower: sort | .[(length - 1) / 2 | floor] // 0;
    def limit(bound): [bound, ([int, -bound] | max)] | min;
    def say(what; value): "\"round \($n): \(what) \"; \(value)";
  ($rule == "merit" or $rule == "standing") as $adds
  | (if $adds and $round.groups then [$round.groups[] | select(. - $model.included == [])]
     | if length > 1 then . else [] end else [$model.included[] | [.]] end) as $units
  | [$agreeing[].opening | select(.organisation | IN($settlement.scorers[]))
     | select(($adds | not) or ([.scores, if $rule == "merit" then .new else empty end | .[$units[][0]]] | all))] as $opened
  | def others($unit): $opened[] | select(.organisation | IN($unit[]) | not);
  "share = \($task.budget | int) * \($round.j | int) / \($task.rounds | int) - \($task.budget) * (\($round.j) - 1) / \($task.rounds)",
  say("share"; "share"), "checking = share * \($checking_percent // 0 | int) / 100",
  if $rule == "merit" then
    ([$opened[].metrics.num_examples // empty] | middle) as $records
    | (([0, "scores"], [1, "new"]) as [$k, $kind]
      | [$units[] as $unit | [others($unit) | {small: (4 * (.metrics.num_examples // infinite) < $records), score: .[$kind][$unit[0]] | limit(1e12)}]
        | select(length >= 2) | ([.[] | select(.small | not).score] | sort) as $large
        | (if $large | length >= 2 then $large else map(.score) | sort end) as $u | (($u | length - 1) / 4 | floor) as $outer
        | {unit: $unit[0], x: map(.score) | middle,
           d: (($u[-1 - $outer] - $u[$outer]) * (if length == 2 then 4 elif $u | length == 2 then 2 else 1 end))}] as $tally
      | ($tally | map(.x) | middle) as $x | ($tally | map(.d) | middle) as $d
      | ($tally[] | "k = \(2 * (.unit | at) + $k); own[k] = add(own[k], max(\(.x), min(0, \(.x - $x))))",
          "typical[k] = add(typical[k], max(1, \($x))); apart[k] = add(apart[k], \($d))",
          "doubt[k] = add(doubt[k], \(if $k == 0 then 3 * $d else .d end))"),
        (select($k == 0) | $units[][0] as $name | say("score of \($name | word)"; ($tally[] | select(.unit == $name).x) // 0))),
      "total = 0", ($units[][0] | "i = \(at); g[i] = min(ratio(2 * i), 2 * ratio(2 * i + 1)); total += g[i]"),
      ($units[][0] | "i = \(at); if (total > 0) g[i] = g[i] * \($units | length) * 10^6 / total; if (total == 0) g[i] = 10^6")
  elif $rule == "standing" then
    ([$opened[] | [.scores[$units[][0]] | limit(1e12)] | add // 0] | lower) as $gain
    | $units[] as $unit | [others($unit).scores[$unit[0]] | limit(1e12)] | sort | (length / 2 | floor) as $h
    | "i = \($unit[0] | at); x = 0",
      (select(length >= 2) | "d = \(.[-$h] - .[$h - 1])",
        if $gain > 0 then "x = \(.[$h] | limit($gain)); own[i] = add(own[i], x); typical[i] = add(typical[i], \($gain) / \($units | length))"
        else "d += \(.[$h] | fabs)" end, "doubt[i] = add(0, sqrt(doubt[i]^2 + d^2))"),
      say("score of \($unit[0] | word)"; "x"), "g[i] = grade(2 * doubt[i] + own[i], 2 * doubt[i] + typical[i])"
  else $units[] as $unit | $unit[0] | "g[\(at)] = \([others($unit).scores[$unit[0]] // empty | int] | lower)", say("score of \(word)"; "g[\(at)]")
  end,
  (select($adds) | $units[][0] | say("contribution of \(word)"; "g[\(at)]")),
  (([$units[] as $unit | $unit[] | [., "g[\($unit[0] | at)]"]] | if . == [] then [$model.included[] | [., "10^6"]] else . end | sort) as $payees
    | ($payees | to_entries[] | "weight[\(.key)] = \(.value[1])"),
      ($model.included + $round.validators | unique[] as $name | "paid = 0",
        ($payees | map(.[0]) | index($name) // empty | "paid = part(share - checking, \(.), \($payees | length), \($cap_percent | int))"),
        (select($name | IN($model.attested_by[]) and IN($opened[].organisation)) | "paid += checking / \($round.validators | length)"),
        "sum[\($name | at)] += paid; if (paid > 0) { \(say("payment to \($name | word)"; "paid")) }"),
      (select($n == ([$scores.rounds[] | select(.settlement).round] | max))
        | $task.trainers[] | "\"all rounds: payments to \(word) \"; sum[\(at)]"))' >> "$work/program"
BC_LINE_LENGTH=0 bc < "$work/program" > "$work/recomputed" 2> "$work/errors"
if [ -s "$work/errors" ]; then cat "$work/errors" >&2; exit; fi
each_round '$settlement // empty | "round \($n): share \(.share)",
  ({"score of": .scores, "contribution of": (.grades // {}), "payment to": .payments} | to_entries[]
    | .key as $what | .value | to_entries[] | "round \($n): \($what) \(.key | word) \(.value | int)"),
  (select($n == ([$scores.rounds[] | select(.settlement).round] | max))
    | $scores.participants | to_entries[] | "all rounds: payments to \(.key | word) \(.value.paid | int)")' > "$work/recorded"
grep -Fvxf "$work/recomputed" "$work/recorded" | sed 's/^/DIFFERS the ledger has  /' >> "$work/differs"
grep -Fvxf "$work/recorded" "$work/recomputed" | sed 's/^/DIFFERS the scores give /' >> "$work/differs"

cat "$work/warnings" "$work/missing" "$work/differs"
if [ -s "$work/differs" ]; then status=1; exit; fi
echo "Quorums hold; $(($(wc -l < "$work/digests") - $(wc -l < "$work/missing"))) files match their digests;" \
  "$(($(wc -l < "$work/recorded"))) shares, scores, contributions and payments follow from the opened scores."
echo "Not checked: signatures, that each model is the sum of its updates, that scores were measured honestly, and balances."
if [ -s "$work/missing" ]; then status=3; else status=0; fi
