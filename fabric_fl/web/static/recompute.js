// Solves a study again from the sums that its organisations have committed, and compares every number of its page.
// What it computes stands in fabric_fl/analyses, where the names are the same.
"use strict";

const recompute = (() => {
  const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);
  const dot = (a, b) => sum(a.map((x, i) => x * b[i]));
  const times = (matrix, vector) => matrix.map((row) => dot(row, vector));
  const zeros = (count) => new Array(count).fill(0);
  const square = (count) => Array.from({ length: count }, () => zeros(count));
  const range = (count) => Array.from({ length: count }, (_, i) => i);

  // ---- committed bytes, and the whole numbers in them (sums.py)

  function floats(bytes) {
    const view = new DataView(bytes.buffer, bytes.byteOffset);
    const start = 8 + Number(view.getBigUint64(0, true));
    return Array.from({ length: (bytes.length - start) / 4 }, (_, i) => view.getFloat32(start + 4 * i, true));
  }

  function totals(model, organisations, width) {
    return Array.from({ length: model.length / width }, (_, i) => {
      let total = 0n;
      for (let place = width - 1; place >= 0; place--) total = total * 256n + BigInt(Math.round(model[i * width + place] * organisations));
      return total;
    });
  }

  const fromSteps = (numbers) => numbers.map((number) => Number(number) / 2 ** 40);

  function reader(numbers) {
    let at = 0;
    const take = (count) => numbers.slice(at, (at += count));
    const triangle = (count) => {
      const matrix = square(count);
      for (let i = 0; i < count; i++) for (let j = i; j < count; j++) matrix[i][j] = matrix[j][i] = numbers[at++];
      return matrix;
    };
    return { take, triangle, one: () => numbers[at++], rows: (count) => range(count).map(() => take(count)) };
  }

  // what all organisations have written alike, and what they have added up (multiround.py)
  function parts(model, it) {
    const border = 8 * it.length, bytes = new Uint8Array(border);
    for (let i = 0; i < border; i++) bytes[i] = Math.round(model[i] * it.organisations) / it.organisations;
    return [Array.from(new Float64Array(bytes.buffer)), totals(model.slice(border), it.organisations, it.width)];
  }

  // ---- tail probabilities (distributions.py)

  function logGamma(x) {
    let shift = 0;
    for (; x < 15; x++) shift += Math.log(x);
    const y = 1 / (x * x);
    const series = (1 / 12 - y * (1 / 360 - y * (1 / 1260 - y * (1 / 1680 - y * (1 / 1188 - (y * 691) / 360360))))) / x;
    return (x - 0.5) * Math.log(x) - x + Math.log(2 * Math.PI) / 2 + series - shift;
  }

  const away = (value) => (value > 1e-300 || value < -1e-300 ? value : 1e-300);

  function upperGamma(a, x) {
    const front = Math.exp(a * Math.log(x) - x - logGamma(a));
    if (x < a + 1) {
      let term = 1 / a, total = term;
      for (let n = 1; n < 10000 && term >= total * 1e-16; n++) total += term *= x / (a + n);
      return Math.max(0, 1 - front * total);
    }
    let b = x + 1 - a, c = 1e300, d = 1 / b, fraction = d;
    for (let n = 1; n < 10000; n++) {
      const factor = -n * (n - a);
      b += 2;
      d = 1 / away(factor * d + b);
      c = away(b + factor / c);
      fraction *= c * d;
      if (Math.abs(c * d - 1) < 1e-16) break;
    }
    return front * fraction;
  }

  function betaFraction(a, b, x) {
    let c = 1, d = 1 / away(1 - ((a + b) * x) / (a + 1)), fraction = d;
    for (let m = 1; m < 10000; m++) {
      for (const factor of [
        (m * (b - m) * x) / ((a + 2 * m - 1) * (a + 2 * m)),
        (-(a + m) * (a + b + m) * x) / ((a + 2 * m) * (a + 2 * m + 1)),
      ]) {
        d = 1 / away(1 + factor * d);
        c = away(1 + factor / c);
        fraction *= c * d;
      }
      if (Math.abs(c * d - 1) < 1e-16) break;
    }
    return fraction;
  }

  function beta(a, b, x) {
    if (x <= 0 || x >= 1) return Number(x >= 1);
    const front = Math.exp(logGamma(a + b) - logGamma(a) - logGamma(b) + a * Math.log(x) + b * Math.log1p(-x));
    return x < (a + 1) / (a + b + 2) ? (front * betaFraction(a, b, x)) / a : 1 - (front * betaFraction(b, a, 1 - x)) / b;
  }

  const chiSquared = (value, freedom) => (value <= 0 || freedom <= 0 ? 1 : upperGamma(freedom / 2, value / 2));
  const normal = (z) => (z === 0 ? 1 : upperGamma(0.5, (z * z) / 2));
  const student = (t, freedom) => (t === 0 ? 1 : beta(freedom / 2, 0.5, freedom / (freedom + t * t)));
  const fisher = (value, upper, lower) => (value <= 0 ? 1 : beta(lower / 2, upper / 2, lower / (lower + upper * value)));

  function reachOf(freedom) {
    const least = 1.959963984540054;
    if (freedom === null) return least;
    let low = least, high = 2 * low;
    while (student(high, freedom) > 0.05) high *= 2;
    for (let n = 0; n < 200; n++) {
      const middle = (low + high) / 2;
      if (middle === low || middle === high) break;
      if (student(middle, freedom) > 0.05) low = middle;
      else high = middle;
    }
    return high;
  }

  // ---- regressions (regression.py)

  function sweep(information, moved, squares, wanted = null) {
    const count = moved.length, m = information.map((row, i) => [...row, moved[i]]);
    m.push([...moved, squares]);
    const kept = zeros(count).map(() => false);
    for (let j = 0; j < count; j++) {
      const d = m[j][j];
      if (d <= Math.max(1e-8, 1e-12 * information[j][j]) || (wanted && !wanted[j])) continue;
      kept[j] = true;
      const column = m.map((row) => row[j]), row = m[j].map((x) => x / d);
      for (let i = 0; i <= count; i++) for (let k = 0; k <= count; k++) m[i][k] -= column[i] * row[k];
      m[j] = row;
      for (let i = 0; i <= count; i++) m[i][j] = -column[i] / d;
      m[j][j] = 1 / d;
    }
    const inverse = range(count).map((i) => range(count).map((k) => (kept[i] && kept[k] ? m[i][k] : 0)));
    return { inverse, beta: range(count).map((i) => (kept[i] ? m[i][count] : 0)), rest: m[count][count], kept };
  }

  const normalLikelihood = (squares, records) => (squares > 0 ? (-records / 2) * (Math.log((2 * Math.PI * squares) / records) + 1) : Infinity);
  const timesLog = (count, share) => (count > 0 ? count * Math.log(share) : 0);
  const exponential = (value) => Math.exp(Math.min(value, 700));

  // one row of the table: an estimate with its interval, or only the estimate
  function row(value, error, it, freedom, reach, { bare = false, interval = true } = {}) {
    const ratios = it.kind !== "linear", told = { coefficient: value };
    if (ratios && !bare) told.ratio = exponential(value);
    if (!interval) return told;
    const [low, high] = [value - reach * error, value + reach * error];
    Object.assign(told, { standard_error: error, low: ratios ? exponential(low) : low, high: ratios ? exponential(high) : high });
    if (error > 0 && !it.penalty) told.p = freedom === null ? normal(value / error) : student(value / error, freedom);
    return told;
  }

  function regression(model, it) {
    const { organisations, kind } = it, linear = kind === "linear", count = it.rows.length, linked = count + !linear;
    const read = reader(fromSteps(totals(model, organisations, 12)));
    const whole = read.triangle(linked), moved = read.take(count), slope = read.take(linked);
    const spread = it.robust ? read.triangle(count) : null;
    const [n, likelihood, constant, total, squares] = read.take(5), records = Math.round(n);
    const information = whole.slice(0, count).map((line) => line.slice(0, count)), own = slope.slice(0, count);
    const { inverse, beta: solved, rest, kept } = sweep(information, moved, squares);
    const errors = inverse.map((line, i) => Math.sqrt(line[i])), stuck = errors.map((error) => error > 300);
    let coefficients = solved, free = inverse;
    if (!linear && stuck.includes(true)) {
      const again = sweep(information, own, 0, kept.map((there, i) => there && !stuck[i]));
      free = again.inverse;
      coefficients = solved.map((x, i) => x - dot(inverse[i], own) + again.beta[i]);
    }
    const step = Math.sqrt(Math.max(0, dot(own, times(free, own))));
    const rank = kept.filter(Boolean).length, left = Math.max(1, records - rank);
    const scaled = linear ? (spread ? records / left : rest / left) : 1;
    const inner = spread ? inverse.map((line) => times(spread, line)).map((line) => times(inverse, line)) : inverse;
    const covariance = inner.map((line) => line.map((x) => x * scaled));
    const values = times(it.units, coefficients), freedom = linear ? left : null, reach = reachOf(freedom);
    if (linear) values[0] += it.center;
    const rows = it.rows.map(({ per, told }, i) => {
      if (!told) return {};
      const error = Math.sqrt(Math.max(0, dot(it.units[i], times(covariance, it.units[i])))) * per;
      return row(values[i] * per, error, it, freedom, reach);
    });

    const facts = { records };
    if (!linear) facts.step = step;
    const known = linear || likelihood !== 0, aboutMean = squares - (total * total) / records;
    if (it.penalty || !known) return { rows, facts };
    const best = linear ? normalLikelihood(rest * it.scale ** 2, records) : likelihood + (step * step) / 2;
    const nothing = {
      cox: () => constant,
      linear: () => normalLikelihood(aboutMean * it.scale ** 2, records),
      poisson: () => (it.timed ? NaN : constant + timesLog(total, total / records) - total),
      logistic: () => timesLog(total, total / records) + timesLog(records - total, 1 - total / records),
    }[kind]();
    const columns = rank - (kind !== "cox"), parameters = rank + linear;
    Object.assign(facts, { log_likelihood: best, aic: 2 * parameters - 2 * best, degrees_of_freedom: columns });
    if (kind !== "cox") facts.bic = parameters * Math.log(records) - 2 * best;
    if (linear) {
      const over = records - rank;
      facts.r_squared = 1 - rest / aboutMean;
      if (over > 0) {
        facts.adjusted_r_squared = 1 - rest / over / (aboutMean / (records - 1));
        facts.residual_error = Math.sqrt(rest / over) * it.scale;
      }
      if (over > 0 && columns && rest > 0) {
        facts.f = (aboutMean - rest) / columns / (rest / over);
        facts.f_p = fisher(facts.f, columns, over);
      }
      return { rows, facts };
    }
    if (!Number.isNaN(nothing)) compared(facts, best, nothing, columns, records, kind);
    const cross = whole[count].slice(0, count), others = times(inverse, cross), variance = whole[count][count] - dot(cross, others);
    if (variance > Math.max(1e-8, 1e-12 * whole[count][count])) {
      facts.link_p = chiSquared((slope[count] - dot(own, others)) ** 2 / variance, 1);
    }
    return { rows, facts };
  }

  function compared(facts, best, nothing, columns, records, kind) {
    facts.likelihood_ratio = 2 * (best - nothing);
    facts.likelihood_ratio_p = chiSquared(facts.likelihood_ratio, columns);
    if (kind !== "logistic" || !nothing) return;
    facts.mcfadden_r_squared = 1 - best / nothing;
    facts.nagelkerke_r_squared = Math.expm1((2 * (nothing - best)) / records) / Math.expm1((2 * nothing) / records);
  }

  // ---- regressions in rounds (shared.py, newton.py, fit.py, coefficient_table.py)

  const SCALARS = ["phase", "matrices", "records", "answers", "squares", "several", "best", "null", "halved", "moved"];
  const ARRAYS = ["why", "about", "sizes", "apart", "held", "yes", "no", "mean", "deviation", "good", "step"];

  // univariable.py: the value of each row without any other column, and its error
  function crude(numbers, it, course, spreads) {
    numbers.take(2 * it.read + 2);
    const [best, halved, moved] = [0, 1, 2].map(() => numbers.take(it.alone.length)), found = it.rows.map(() => null);
    const good = it.alone.length ? numbers.take(it.columns) : [], step = it.alone.length ? numbers.take(it.columns) : [];
    it.alone.forEach((places, block) => {
      const inverse = numbers.triangle(places.length), linear = it.kind === "linear";
      if (moved[block] < 0 || halved[block] || (!linear && moved[block] > 1e-2)) return;
      const rank = inverse.filter((line, i) => line[i]).length, left = Math.max(0, -2 * best[block] - moved[block] ** 2);
      const spread = linear ? left / Math.max(1, course.records - rank - it.levels) : 1;
      it.rows.forEach(({ crude: form }, i) => {
        const own = places.map((place) => (form[place] / course.deviation[place]) * it.scale);
        if (!own.some(Boolean) || own.some((x, j) => x && !(inverse[j][j] > 0 && course.why[places[j]] === 0))) return;
        const value = dot(own, places.map((place) => good[place] + step[place]));
        found[i] = [value, Math.sqrt(it.robust ? spreads[i] : dot(own, times(inverse, own)) * spread)];
      });
    });
    return found;
  }

  // diagnostics.py: whether ratios of hazards change with time, and the area under the ROC curve
  function overTime(facts, read, it, inverse) {
    const time = read.take(it.columns), first = read.triangle(it.columns), second = read.triangle(it.columns);
    for (const [name, places] of it.tested) {
      const cross = places.map((place) => first[place]), through = cross.map((line) => times(inverse, line));
      const variance = places.map((a, i) => places.map((b, j) => second[a][b] - dot(cross[i], through[j])));
      const slope = places.map((place) => time[place]);
      facts[`time_p ${name}`.trimEnd()] = chiSquared(dot(slope, solve(variance, slope)), places.length);
    }
  }

  function area(facts, ranges) {
    const yes = sum(ranges.map(([a]) => a)), no = sum(ranges.map(([, b]) => b));
    if (!yes || !no) return;
    let below = 0, above = yes;
    const ofYes = [], ofNo = [];
    for (const [a, b] of ranges) {
      ofYes.push((below + b / 2) / no);
      ofNo.push((above - a / 2) / yes);
      below += b;
      above -= a;
    }
    const share = sum(ranges.map(([a], i) => a * ofYes[i])) / yes;
    const spread = (counts, parts, all) => sum(counts.map((n, i) => n * (parts[i] - share) ** 2)) / Math.max(1, all - 1) / all;
    const reach = reachOf(null) * Math.sqrt(spread(ranges.map(([a]) => a), ofYes, yes) + spread(ranges.map(([, b]) => b), ofNo, no));
    Object.assign(facts, { auc: share, auc_low: Math.max(0, share - reach), auc_high: Math.min(1, share + reach) });
  }

  // stages.py: the totals of the finished stages, by name
  function staged(alike, opened, stages) {
    const known = {};
    if (!stages.length) return known;
    const earlier = reader(alike.slice(-2 - sum(stages.flat().map(([, size]) => size)))), [finished, adding] = earlier.take(2);
    stages.slice(0, finished + adding).forEach((stage, i) => {
      const read = i < finished ? earlier : reader(fromSteps(opened));
      for (const [name, size] of stage) known[name] = read.take(size);
    });
    return known;
  }

  const logit = (share) => Math.log(share / (1 - share)), expit = (x) => 1 / (1 + Math.exp(-x));

  // prediction.py: the intercept with which as many outcomes are predicted as occurred
  function intercept(predicted, course, kind) {
    const yes = course.answers || 0.5, centre = Math.log(yes / ((kind === "logistic" ? course.records - course.answers : course.squares) || 0.5));
    const start = centre - dot(course.mean, course.good.map((x, i) => x / course.deviation[i]));
    if (kind !== "logistic") return start + Math.log(yes / (predicted[0] || 0.5));
    const reach = Math.min(Math.max(4 * sum(course.good.map(Math.abs)), 1), 10), last = predicted.length - 1;
    const logits = predicted.map((n) => logit(Math.min(Math.max(n, 0.25), course.records - 0.25) / course.records));
    const at = logits.findLastIndex((x) => x <= centre);
    const place = at < 0 ? 0 : at === last ? last : at + (centre - logits[at]) / (logits[at + 1] - logits[at]);
    return start + reach * ((2 * place) / last - 1);
  }

  function areaWithin(facts, [pairs, correct, variance]) {
    const auc = correct / pairs / 100, reach = (reachOf(null) * Math.sqrt(variance)) / pairs;
    Object.assign(facts, { auc, auc_low: Math.max(0, auc - reach), auc_high: Math.min(1, auc + reach) });
  }

  // group_contrasts.py: the value in each group, and the difference of two with its interval
  function comparison(facts, names, values, error, reach) {
    names.forEach((name, i) => (facts[name] = values[i]));
    const difference = values[1] - values[0];
    Object.assign(facts, { difference, difference_low: difference - reach * error, difference_high: difference + reach * error });
  }

  function fromTotals(facts, names, sums, weight, squares, noise) {
    const variance = squares && names.length === 2 ? Math.max(0, squares[0][0] + squares[1][1] - 2 * squares[0][1]) + 2 * noise : NaN;
    comparison(facts, names, sums.map((x) => x / weight), Math.sqrt(variance) / weight, reachOf(null));
  }

  // standardisation.py
  function risks(facts, known, it, course, inverse) {
    const { names, sets } = it.compared, cells = sets * names.length, kept = range(it.columns).filter((i) => course.why[i] === 0);
    let squares = known["risk squares"] && reader(known["risk squares"]).triangle(cells);
    if (!it.robust) {
      const read = reader(known.gradients), gradients = names.map(() => read.take(kept.length));
      const inner = kept.map((i) => kept.map((j) => inverse[i][j])), own = reader(known["intercept squares"]).triangle(cells);
      squares = gradients.map((a, i) => gradients.map((b, j) => dot(a, times(inner, b)) + own[i][j]));
    }
    fromTotals(facts, names, known.risks, (known["risk people"][0] * course.squares) / course.records, squares, it.organisations / 12);
  }

  // standardised_curves.py
  function atHorizon(facts, known, it) {
    const { names, ends, horizon, grid, squares } = it.compared, at = ends.indexOf(horizon);
    const sums = names.map((_, i) => known.curves[i * ends.length + at]);
    fromTotals(facts, names, sums, known.weight[0], known[squares] && reader(known[squares]).triangle(names.length), it.organisations / 12);
    facts.horizon = grid[horizon];
  }

  // robust.py: the variance of a sum of coefficients
  function robustVariance(form, inverse, squares, units) {
    const there = range(form.length).filter((i) => inverse[i][i] > 0), root = square(there.length);
    there.forEach((a, i) => there.slice(0, i + 1).forEach((b, j) => {
      const rest = inverse[a][b] - dot(root[i].slice(0, j), root[j]);
      root[i][j] = i === j ? Math.sqrt(rest) : rest / root[j][j];
    }));
    const turned = there.map((_, j) => sum(there.map((a, i) => form[a] * root[i][j])));
    return dot(turned, times(reader(squares).triangle(there.length), turned)) / units;
  }

  function rounds(model, it) {
    const { columns, penalty, kind } = it, linear = kind === "linear", common = Number(it.common);
    const [alike, all] = parts(model, it), numbers = reader(alike), course = {};
    for (const name of SCALARS) course[name] = numbers.one();
    for (const name of ARRAYS) course[name] = numbers.take(columns);
    const fitted = (columns * (columns + 3)) / 2 + 2;
    const known = staged(alike, all.slice(it.room), it.stages), again = { 3: fitted, 4: it.room }[course.phase] ?? 0;
    const opened = fromSteps(all.map((total, i) => (i < again ? total / BigInt(it.organisations) : total)));

    const read = reader(opened), scale = course.deviation;
    let matrix = read.triangle(columns), slope = read.take(columns);
    const likelihood = read.one();
    read.one();
    if (course.matrices === 1) {
      matrix = matrix.map((line, i) => line.map((x, j) => x / scale[i] / scale[j]));
      slope = slope.map((x, i) => x / scale[i]);
    }
    const point = course.good.map((x, i) => x + course.step[i] * 0.5 ** course.halved);
    for (let i = common; i < columns && penalty; i++) {
      matrix[i][i] += penalty;
      slope[i] -= penalty * point[i];
    }
    course.held.forEach((held, i) => {
      if (!held) return;
      const share = 1 / (1 + Math.exp(-point[i] / scale[i]));
      slope[i] += (0.5 - share) / scale[i];
      matrix[i][i] += (share * (1 - share)) / scale[i] / scale[i];
    });
    const { inverse } = sweep(matrix, slope, 0);
    const forms = it.rows.map(({ form }) => [...zeros(common), ...form].map((x, i) => (x / scale[i]) * it.scale));
    const moved = read.take(forms.length), pearson = read.one(), sumOfLevels = read.one(), link = read.take(columns + 2);
    const beside = it.examined ? [0, 1, 2].map(() => read.take(forms.length)) : null;
    const rank = inverse.filter((line, i) => line[i] > 0).length - common;
    const freedom = Math.max(1, course.records - rank - it.levels), t = linear ? freedom : null, reach = reachOf(t);
    const spread = linear ? (it.robust ? course.records : pearson) / freedom : 1;
    const rows = it.rows.map(({ per, told, alike: answered }, i) => {
      if (!told) return {};
      const error = Math.sqrt(Math.max(0, dot(forms[i], times(inverse, forms[i]))) * spread * (it.robust ? moved[i] : 1));
      return row(dot(forms[i], course.good) * per, error * per, it, t, reach, { interval: !answered && !penalty });
    });
    if (beside) {
      const [spreads, apart, able] = beside, alone = crude(numbers, it, course, spreads);
      rows.forEach((its, i) => {
        if (!it.rows[i].told) return;
        if (!penalty && Math.round(able[i]) > 1) its.organisations_p = chiSquared(apart[i], Math.round(able[i]) - 1);
        if (!alone[i]) return;
        const [value, error] = alone[i].map((x) => x * it.rows[i].per);
        const own = row(value, error, it, t, reach, { interval: true });
        Object.assign(its, { crude: linear ? own.coefficient : own.ratio, crude_low: own.low, crude_high: own.high, crude_p: own.p });
      });
    }
    if (kind !== "cox") {
      const kept = range(columns).filter((i) => course.why[i] === 0), level = common ? 0 : known.predicted ? intercept(known.predicted, course, kind) : sumOfLevels / course.records;
      const at = sum(kept.map((i, place) => (course.good[i] / scale[i]) * it.base[place])) + level;
      rows.unshift(row(linear ? at * it.scale + it.center : at, 0, it, t, reach, { bare: true, interval: false }));
    }

    const records = Math.round(course.records), nothing = course.null, facts = { records };
    if (linear) {
      if (nothing < 0) {
        facts.r_squared = 1 - pearson / (-2 * nothing);
        facts.adjusted_r_squared = 1 - pearson / freedom / ((-2 * nothing) / Math.max(1, course.records - it.levels));
      }
      facts.residual_error = Math.sqrt(pearson / freedom) * it.scale;
    } else facts.step = course.moved;
    if (kind === "poisson") facts.dispersion = pearson / freedom;
    if (beside && kind === "cox") overTime(facts, read, it, inverse);
    if (known.auc) areaWithin(facts, known.auc);
    else if (beside && kind === "logistic") area(facts, range(50).map(() => read.take(2)));
    if (it.compared && linear) {
      const { names, forms: changes } = it.compared, overall = (course.answers / course.records) * it.scale + it.center;
      const form = changes[1].map((x, i) => x - changes[0][i]), factors = forms.map((line) => dot(form, line) / dot(line, line));
      const same = forms.findIndex((line, i) => factors[i] && line.every((x, j) => Math.abs(form[j] - factors[i] * x) <= 1e-9 * Math.abs(factors[i] * x)));
      const units = course.records ** 2 / Math.max(-2 * course.best - course.moved ** 2, 1e-9 * course.records);
      const variance = it.robust && same < 0 ? robustVariance(form, inverse, known["robust squares"] ?? [], units) : dot(form, times(inverse, form)) * (it.robust ? moved[same] : 1);
      comparison(facts, names, changes.map((change) => overall + dot(change, course.good)), Math.sqrt(variance * spread), reach);
    } else if (it.compared) (kind === "cox" ? atHorizon : risks)(facts, known, it, course, inverse);
    if (penalty || it.robust || course.held.includes(1)) return { rows, facts };
    const best = linear ? normalLikelihood(pearson * it.scale ** 2, records) : likelihood + course.moved ** 2 / 2;
    const parameters = rank + (kind === "cox" ? 0 : it.levels) + linear;
    Object.assign(facts, { log_likelihood: best, aic: 2 * parameters - 2 * best, degrees_of_freedom: rank });
    if (kind !== "cox") facts.bic = parameters * Math.log(course.records) - 2 * best;
    if (linear) {
      if (rank && pearson > 0) {
        facts.f = (-2 * nothing - pearson) / rank / (pearson / freedom);
        facts.f_p = fisher(facts.f, rank, freedom);
      }
      return { rows, facts };
    }
    compared(facts, best, nothing, rank, course.records, kind);
    const cross = link.slice(0, columns), [both, slopes] = link.slice(columns), variance = both - dot(cross, times(inverse, cross));
    if (variance > 1e-8 * Math.max(1, both)) facts.link_p = chiSquared(slopes ** 2 / variance, 1);
    return { rows, facts };
  }

  // ---- curves (survival.py, curves.py)

  function solve(matrix, vector) {
    const m = matrix.map((line, i) => [...line, vector[i]]);
    for (let i = 0; i < m.length; i++) {
      const best = range(m.length).slice(i).reduce((a, b) => (Math.abs(m[b][i]) > Math.abs(m[a][i]) ? b : a));
      [m[i], m[best]] = [m[best], m[i]];
      for (let k = 0; k < m.length; k++) {
        const factor = k === i ? 0 : m[k][i] / m[i][i];
        if (factor) m[k] = m[k].map((x, j) => x - factor * m[i][j]);
      }
    }
    return m.map((line, i) => line[m.length] / line[i]);
  }

  function interval(survival, variance) {
    const open = survival > 0 && survival < 1, reach = (reachOf(null) * Math.sqrt(variance)) / Math.abs(Math.log(survival));
    return open ? [survival ** Math.exp(reach), survival ** Math.exp(-reach)] : [survival, survival];
  }

  function curves(model, it) {
    const numbers = (it.length ? parts(model, it)[1] : totals(model, it.organisations, it.width)).map(Number);
    const groups = it.groups.map((_, g) => range(it.steps).map((s) => numbers.slice(2 * (g * it.steps + s), 2 * (g * it.steps + s) + 2)));
    const used = groups.filter((group) => group.some(([yes, no]) => yes || no)), rows = [];
    const watched = used.map((group) => {
      let left = sum(group.map(([yes, no]) => yes + no));
      return group.map(([yes, no]) => [left, (left -= yes + no)][0]);
    });
    used.forEach((group, g) => {
      let survival = 1, variance = 0;
      group.forEach(([yes, no], step) => {
        const risk = watched[g][step], at = Math.max(risk, 1);
        survival *= 1 - yes / at;
        variance += yes / (at * Math.max(risk - yes, 1));
        if (!yes && !no) return;
        const [low, high] = interval(survival, variance);
        rows.push({ time: step * it.step, at_risk: risk, events: yes, ends_without: no, survival, low, high });
      });
    });
    const facts = { records: sum(numbers.slice(0, 2 * it.steps * it.groups.length)), events: sum(used.flat().map(([yes]) => yes)) };
    if (used.length > 1) {
      const count = used.length, more = zeros(count), covariance = square(count), expected = zeros(count);
      for (let step = 0; step < it.steps; step++) {
        const risk = watched.map((group) => group[step]), all = sum(risk), events = used.map((group) => group[step][0]), yes = sum(events);
        if (!yes || all <= 1) continue;
        const factor = (yes * (all - yes)) / (all - 1), share = risk.map((x) => x / all);
        for (let i = 0; i < count; i++) {
          more[i] += events[i] - share[i] * yes;
          expected[i] += share[i] * yes;
          covariance[i][i] += share[i] * factor;
          for (let j = 0; j < count; j++) covariance[i][j] -= share[i] * share[j] * factor;
        }
      }
      const rest = range(count).filter((i) => expected[i] > 0).slice(0, -1), chosen = rest.map((i) => more[i]);
      const value = rest.length ? dot(chosen, solve(rest.map((i) => rest.map((j) => covariance[i][j])), chosen)) : 0;
      Object.assign(facts, { log_rank: value, degrees_of_freedom: rest.length, log_rank_p: chiSquared(value, rest.length) });
    }
    return { rows, facts };
  }

  // ---- curves in steps of ten events or more (lifetable.py)

  function lifetable(model, it) {
    const [alike, opened] = parts(model, it), { ends } = it;
    const read = reader(opened), groups = range(it.groups).map(() => read.take(3 * ends.length + 1).map(Number)), rows = [];
    const used = groups.filter((group) => group.some((count) => count));
    for (const group of used) {
      let survival = 1, variance = 0, risk = sum(group);
      for (const [step, end] of ends.entries()) {
        const [events, within, last] = group.slice(3 * step), at = risk - within / 2;
        if (!risk || (2 * within > risk && (risk === events + within || survival * (events / at - events / risk) > 0.01))) break;
        survival *= 1 - events / at;
        variance += events / (at * (at > events ? at - events : 1));
        const [low, high] = interval(survival, variance), watched = risk - events - within;
        rows.push({ time: end, at_risk: risk, events, left_within: within, left_last: last, watched, survival, low, high });
        risk = watched - last;
      }
    }
    const facts = { records: alike[1], events: sum(groups.flatMap((group) => ends.map((_, step) => group[3 * step]))) };
    if (used.length > 1) {
      const test = reader(fromSteps(read.take((it.groups * (it.groups + 3)) / 2))), more = test.take(it.groups);
      const { beta: moved, kept } = sweep(test.triangle(it.groups), more, 0), freedom = sum(kept.map(Number));
      Object.assign(facts, { log_rank: dot(more, moved), degrees_of_freedom: freedom, log_rank_p: chiSquared(dot(more, moved), freedom) });
    }
    return { rows, facts };
  }

  // ---- curves with the same mix of organisations (weighted_km.py)

  function weighted(model, it) {
    const known = staged(...parts(model, it), it.stages), { groups, grid, ends } = it, [weight] = known.weight;
    const squares = reader(known[it.squares]).triangle(groups);
    const rows = range(groups).flatMap((group) => ends.map((end, step) => {
      const own = known.curves.slice(group * ends.length), horizon = ends.indexOf(it.horizon); // no step crosses the time horizon's risk
      const risk = (horizon < 0 ? own[step] : (step < horizon ? Math.min : Math.max)(own[step], own[horizon])) / weight, observed = (at) => known["at risk"][group * grid.length + at];
      const reach = (reachOf(null) * Math.sqrt(squares[group][group] + it.organisations / 12)) / weight / risk / (1 - risk);
      const [low, high] = [reach, -reach].map((shift) => 1 - expit(logit(risk) + shift));
      const had = (at) => known.events[group * grid.length + at], events = had(end) - (step ? had(ends[step - 1]) : 0);
      const before = observed(ends[step - 1] ?? 0), left = Math.max(before - observed(end) - events, 0);
      return { time: grid[end], at_risk: before, watched: observed(end), events, left_within: left, left_last: 0, survival: 1 - risk, low, high };
    }));
    const test = reader(known["log-rank"]), more = test.take(groups - 1), { beta: moved, kept } = sweep(test.triangle(groups - 1), more, 0);
    const value = dot(more, moved), freedom = sum(kept.map(Number));
    return { rows, facts: { records: known.groups[0], events: known.outcomes[0], log_rank: value, degrees_of_freedom: freedom, log_rank_p: chiSquared(value, freedom) } };
  }

  // ---- means, deviations and correlations (summary.py, summary_table.py)

  function summary(model, it) {
    let alike = [], numbers;
    if (it.length) {
      const [written, opened] = parts(model, it);
      [alike, numbers] = [written, fromSteps(opened)];
    } else numbers = fromSteps(totals(model, it.organisations, 12));
    const read = reader(numbers), records = it.length ? alike[0] : read.one(), count = it.columns;
    const known = read.triangle(count), values = read.rows(count), squares = read.rows(count), products = read.triangle(count);
    const means = values.map((line, i) => line.map((x, j) => x / known[i][j]));
    const variances = squares.map((line, i) => line.map((x, j) => x / known[i][j] - means[i][j] ** 2));
    const correlation = (i, j) => (products[i][j] / known[i][j] - means[i][j] * means[j][i]) / Math.sqrt(variances[i][j] * variances[j][i]);
    const rows = it.rows.map(({ place, sign, gap, center, scale, base }) => {
      const there = place !== null, told = {};
      const missing = gap !== null ? 3 * (alike[gap] % 2 ** 32) : Math.round(records - known[place][place]);
      Object.assign(told, { known: Math.round(records - missing), missing });
      if (there) {
        const number = known[place][place], mean = means[place][place];
        told.mean = sign > 0 ? mean * scale + center : 1 - mean;
        told.deviation = Math.sqrt(Math.max(0, (variances[place][place] * number) / Math.max(1, number - 1))) * scale;
        for (const other of it.rows) if (other.place !== null) told[`r ${other.term}`] = sign * other.sign * correlation(place, other.place);
      } else if (base) {
        told.mean = 1 - sum(base.map((i) => means[i][i]));
        told.deviation = Math.sqrt(told.mean * (1 - told.mean));
      }
      return told;
    });
    return { rows, facts: { records: Math.round(records) } };
  }

  // ---- trees (trees.py, scorecard.py)

  const even = (value) => (Math.abs(value % 1) === 0.5 ? 2 * Math.round(value / 2) : Math.round(value));

  function trees(model, it) {
    const { depth, bins, features } = it, splitsOf = 2 ** depth - 1, leavesOf = 2 ** depth, one = 2 ** 20;
    const border = 4 * (1 + it.trees * (splitsOf + leavesOf) + features.length + it.statistics);
    const read = reader(totals(model.slice(0, border), it.organisations, 4).map((total) => Number(total) / it.organisations));
    const levels = read.one(), splits = range(it.trees).map(() => read.take(splitsOf)), leaves = range(it.trees).map(() => read.take(leavesOf));
    const gains = read.take(features.length), sums = totals(model.slice(border), it.organisations, 8).map(Number);
    const tree = Math.floor(levels / depth), level = levels % depth, below = 2 ** (depth - level - 1), penalty = it.penalty * one;
    const cell = (node, feature, bin, part) => sums[((node * features.length + feature) * bins + bin) * 3 + part];
    for (let node = 0; node < 2 ** level; node++) {
      const whole = range(3).map((part) => sum(range(bins).map((bin) => cell(node, 0, bin, part))));
      let best = { gain: 0, split: 0, sides: [whole, [0, 0, 0]] };
      for (let feature = 0; feature < features.length; feature++) {
        const left = [0, 0, 0];
        for (let last = 0; last < bins - 1; last++) {
          for (let part = 0; part < 3; part++) left[part] += cell(node, feature, last, part);
          const right = whole.map((x, part) => x - left[part]);
          if (Math.min(left[2], right[2]) < Math.max(1, it.least)) continue;
          const score = left[0] ** 2 / (left[1] + penalty) + right[0] ** 2 / (right[1] + penalty);
          const gain = score - whole[0] ** 2 / (whole[1] + penalty);
          if (gain > best.gain) best = { gain, split: 1 + feature * bins + last, sides: [[...left], right] };
        }
      }
      splits[tree][2 ** level - 1 + node] = best.split;
      if (best.split) gains[Math.floor((best.split - 1) / bins)] += even(best.gain * 2 ** -14);
      best.sides.forEach(([slope, curvature, count], side) => {
        if (count) leaves[tree].fill(even((-it.rate * slope) / (curvature + penalty) * one), (2 * node + side) * below, (2 * node + side + 1) * below);
      });
    }
    const grown = Math.floor((levels + 1) / depth), facts = { trees: grown };
    if (depth > 1) {
      const helped = {}, all = sum(gains.map((gain) => gain / 64)) || 1;
      features.forEach((column, i) => {
        const its = (helped[column] ??= { gain: 0, splits: 0 });
        its.gain += gains[i] / 64;
        its.splits += splits.flat().filter((split) => split && Math.floor((split - 1) / bins) === i).length;
      });
      return { rows: it.rows.map((column) => ({ ...helped[column], share: helped[column].gain / all })), facts };
    }
    const added = features.map(() => zeros(bins));
    let base = it.start;
    for (let i = 0; i < grown; i++) {
      const [left, right] = leaves[i].map((leaf) => leaf / one), split = splits[i][0];
      if (!split) base += left;
      else added[Math.floor((split - 1) / bins)].forEach((_, bin, its) => (its[bin] += bin <= (split - 1) % bins ? left : right));
    }
    const least = added.map((its, i) => (it.numbers[i] ? Math.min(...its) : its[1]));
    base += sum(least);
    return { rows: it.rows.map((place) => ({ adds: place ? (added[place[0]][place[1]] - least[place[0]]) * it.scale : base * it.scale + it.center })), facts };
  }

  const HOW = { regression, rounds, curves, lifetable, weighted, summary, trees };
  const near = (a, b) => Math.abs(a - b) <= 1e-9 * Math.max(Math.abs(a), Math.abs(b)) + 1e-12;

  // returns how many numbers were compared, and the names of those that do not follow
  return function (bytes, it) {
    const { rows, facts } = HOW[it.how](floats(bytes), it), wrong = [];
    let count = 0;
    const compare = (names, found, expected) => {
      for (const [name, value] of Object.entries(expected)) {
        if (typeof value !== "number" || it.given.includes(name)) continue;
        count += 1;
        if (!near(found?.[name] ?? NaN, value)) wrong.push(`${names} ${name}`);
      }
    };
    it.records.forEach((record, i) => compare(record.term ?? record.group ?? record.column, rows[i], record));
    compare("whole", facts, it.facts);
    return { count, wrong: rows.length === it.records.length ? wrong : ["the number of rows", ...wrong] };
  };
})();

// ---- the button of a report that stands alone

if (typeof document !== "undefined") {
  // SHA-256 by hand: browsers have it on pages from https and from disks alone
  const sha256 = (bytes) => {
    const primes = [];
    for (let n = 2; primes.length < 64; n++) if (primes.every((prime) => n % prime)) primes.push(n);
    const bits = (number) => ((number % 1) * 2 ** 32) | 0, turn = (x, by) => (x >>> by) | (x << (32 - by));
    const keys = primes.map((prime) => bits(Math.cbrt(prime))), state = primes.slice(0, 8).map((prime) => bits(Math.sqrt(prime)));
    const padded = new Uint8Array(Math.ceil((bytes.length + 9) / 64) * 64), view = new DataView(padded.buffer);
    padded.set(bytes);
    padded[bytes.length] = 128;
    view.setBigUint64(padded.length - 8, BigInt(bytes.length) * 8n);
    for (let start = 0; start < padded.length; start += 64) {
      const w = Array.from({ length: 16 }, (_, i) => view.getInt32(start + 4 * i));
      for (let i = 16; i < 64; i++) {
        const [a, b] = [w[i - 15], w[i - 2]];
        w[i] = (w[i - 16] + (turn(a, 7) ^ turn(a, 18) ^ (a >>> 3)) + w[i - 7] + (turn(b, 17) ^ turn(b, 19) ^ (b >>> 10))) | 0;
      }
      let [a, b, c, d, e, f, g, h] = state;
      for (let i = 0; i < 64; i++) {
        const one = (h + (turn(e, 6) ^ turn(e, 11) ^ turn(e, 25)) + ((e & f) ^ (~e & g)) + keys[i] + w[i]) | 0;
        const two = ((turn(a, 2) ^ turn(a, 13) ^ turn(a, 22)) + ((a & b) ^ (a & c) ^ (b & c))) | 0;
        [a, b, c, d, e, f, g, h] = [(one + two) | 0, a, b, c, (d + one) | 0, e, f, g];
      }
      [a, b, c, d, e, f, g, h].forEach((x, i) => (state[i] = (state[i] + x) | 0));
    }
    return state.map((x) => (x >>> 0).toString(16).padStart(8, "0")).join("");
  };

  // all that a part of the page says and draws; `seal` in views/final_report.py reads it alike
  const said = (element) => {
    const walker = document.createTreeWalker(element, NodeFilter.SHOW_ELEMENT | NodeFilter.SHOW_TEXT), texts = [];
    while (walker.nextNode()) {
      const node = walker.currentNode;
      if (node.nodeType === Node.TEXT_NODE) texts.push(node.data);
      else {
        const attributes = [...node.attributes].filter(({ name }) => name !== "open").map(({ name, value }) => `${name.toLowerCase()}=${value}`);
        texts.push(`<${[node.localName.toLowerCase(), ...attributes.sort()].join(" ")}>`);
      }
    }
    return texts.join("").replace(/[ \t\r\n\f]+/g, "");
  };

  document.getElementById("again").addEventListener("click", () => {
    const it = JSON.parse(document.getElementById("data").textContent);
    const sums = Uint8Array.from(atob(it.sums), (letter) => letter.charCodeAt(0)), checks = [];
    const sealed = sha256(sums) === it.digest;
    checks.push([sealed, sealed ? `The sums are whole. Their SHA-256 begins with ${it.digest.slice(0, 12)}; each organisation reads the same one on its own ledger.` : "The sums in this file were changed: they have another SHA-256 than the committed ones."]);
    try {
      const { count, wrong } = recompute(sums, it.study), several = wrong.length > 1;
      checks.push([!wrong.length, wrong.length ? `${several ? `${wrong.length} numbers do` : "One number does"} not follow from the sums: ${wrong.slice(0, 5).join(", ")}${wrong.length > 5 ? " …" : ""}.` : `All ${count} numbers follow from the sums, to nine digits.`]);
    } catch {
      checks.push([false, "The sums cannot be solved: they are damaged."]);
    }
    const whole = sha256(new TextEncoder().encode(said(document.getElementById("page")))) === it.words;
    checks.push([whole, whole ? "Each sentence, table and picture is as it was written." : "A sentence, a table or a picture was changed after the page was written."]);
    document.getElementById("recomputed").replaceChildren(...checks.map(([holds, text]) => {
      const line = document.createElement("li");
      line.className = holds ? "good" : "bad";
      line.textContent = text;
      return line;
    }));
  });
}
