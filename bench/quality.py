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
    """Compare the held-out AUC of trees that reveal no small group with that of unrestricted trees."""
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
    """Load the complete records of each organisation in the example named `trade`."""
    schema = schema_of(loads(EXAMPLES[trade].schema, trade, SchemaError))
    tables = [
        read_table(pd.DataFrame(site.records), schema, ReadingOptions(decimal=".")) for site in EXAMPLES[trade].load()
    ]
    return [table.take(table.complete()) for table in tables]


def _held_out_aucs(trade: str, tables: list[Table], split: int) -> tuple[float, float, float, float]:
    """Return four held-out AUCs of boosted trees on one random split, to show what protecting small groups costs.

    They are for fabric-fl's default, which reveals totals only of groups of at least ten records; for its option
    `strict`, with the same groups in all trees; for no minimum group size; and for XGBoost on the pooled records.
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
