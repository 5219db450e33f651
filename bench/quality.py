"""Compare the AUC of boosted trees with and without the privacy limit on small groups, and with XGBoost's."""

from __future__ import annotations

from copy import copy

import numpy as np
import pandas as pd
import xgboost
from sklearn.metrics import roc_auc_score

from bench.results import Result
from fabric_fl.analyses.boosting.trees import Trees, without_privacy
from fabric_fl.analyses.regression.design_matrix import in_units
from fabric_fl.data import DataSpec, ReadingOptions, SchemaError, Table, read_table
from fabric_fl.data.counts import count
from fabric_fl.data.schemafile import schema_of
from fabric_fl.examples.datasets import EXAMPLES
from hlf.osutil.strictyaml import loads

SPLITS = 5


def measure() -> list[Result]:
    """Measure how much accuracy fabric-fl's boosted trees lose to privacy, on the examples `bank` and `city`.

    Each result is their held-out AUC divided by that of XGBoost on the pooled records. Its note also gives the AUC with
    stricter protection of small groups of records, and with none.
    """
    results = []
    for trade in ("bank", "city"):
        tables = _load_example_tables(trade)
        aucs = [_held_out_aucs(trade, tables, split) for split in range(SPLITS)]
        grouped, strict, single, other = (sum(values) / SPLITS for values in zip(*aucs, strict=True))
        note = f"{grouped:.3f}; {strict:.3f} if strict, {single:.3f} without a limit, {other:.3f} by XGBoost"
        note += f"; mean of {SPLITS} random quarters"
        results.append(Result(f"AUC of trees / of XGBoost on the pooled columns, {trade}", grouped / other, note=note))
    return results


def _load_example_tables(trade: str) -> list[Table]:
    """Load each organisation's table from a built-in example, without the records that have missing values.

    `trade` is the example's name, such as "bank" or "city".
    """
    schema = schema_of(loads(EXAMPLES[trade].schema, trade, SchemaError))
    tables = [
        read_table(pd.DataFrame(site.records), schema, ReadingOptions(decimal=".")) for site in EXAMPLES[trade].load()
    ]
    return [table.take(table.complete()) for table in tables]


def _held_out_aucs(trade: str, tables: list[Table], split: int) -> tuple[float, float, float, float]:
    """Return the held-out AUCs of four kinds of boosted trees on one random split, to show the cost of privacy.

    In order, they are: fabric-fl's default, which reveals gradient totals only for groups of at least ten records; its
    option `strict`, which also uses the same groups in all trees; fabric-fl without a minimum group size; and XGBoost
    on the pooled records.
    """
    generator = np.random.default_rng(split)
    kept = [generator.random(len(table)) < 0.25 for table in tables]
    training = [table.take(~held) for table, held in zip(tables, kept, strict=True)]
    held_out = [table.take(held) for table, held in zip(tables, kept, strict=True)]
    counts = [count(table) for table in tables]
    totals = {name: tuple(map(sum, zip(*(numbers[name] for numbers in counts), strict=True))) for name in counts[0]}
    terms = DataSpec(tables[0].schema, totals, trade)
    areas = []
    for data_spec, options in ((terms, {}), (terms, {"strict": True}), (without_privacy(terms), {})):
        study = Trees("trees", {"organisations": len(tables), **options}, data_spec)
        model = None
        own = [copy(study) for _ in training]  # each remembers its records
        for _ in range(study.rounds):
            digits = [one.digits(one.totals(table, model), None) for one, table in zip(own, training, strict=True)]
            model = (sum(digits) / len(digits)).astype(np.float32)
        predictions = np.concatenate([study.predictions(model, table) for table in held_out])
        areas.append(roc_auc_score(np.concatenate([study.answers(table) for table in held_out]), predictions))
    columns = [np.concatenate([_feature_matrix(study, table) for table in part]) for part in (training, held_out)]
    labels = [np.concatenate([study.answers(table) for table in part]) for part in (training, held_out)]
    options = {"objective": "binary:logistic", "eta": study.rate, "max_depth": study.depth}
    booster = xgboost.train(options, xgboost.DMatrix(columns[0], labels[0]), study.trees)
    return areas[0], areas[1], areas[2], roc_auc_score(labels[1], booster.predict(xgboost.DMatrix(columns[1])))


def _feature_matrix(study: Trees, table: Table) -> np.ndarray:
    """Return a table's unscaled features as a matrix, with NaN for missing values."""
    columns = []
    for feature in study.features:
        values = table.values[feature.column.name]
        value = (
            in_units(feature.column, values)
            if feature.is_number
            else values == (feature.level or 0) + (feature.level is None)
        )
        columns.append(np.where(table.given(feature.column.name), value, np.nan))
    return np.stack(columns, axis=1)
