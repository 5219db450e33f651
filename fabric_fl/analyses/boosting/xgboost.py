"""Export boosted trees as XGBoost's JSON model, with columns in the schema's units and missing values as NaN.

References:
    https://xgboost.readthedocs.io/en/stable/tutorials/saving_model.html: the fields of a model's JSON.
"""

from __future__ import annotations

import json
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.boosting.trees import BITS, Ensemble, Trees
from fabric_fl.data.schema import Number

_ROOT = 2147483647
"""The parent of a tree's first node."""


def to_xgboost(study: Trees, model: npt.NDArray[Any]) -> str:
    """Return a committed model as XGBoost's JSON.

    The base margin is added to the first tree's leaves, because XGBoost's versions write `base_score` differently.
    """
    grown = study.grown(model)
    number = isinstance(study.target, Number)
    center, scale = map(float, study.terms.scaling[study.target.name]) if number else (0.0, 1.0)
    trees = []
    for tree in range(grown.levels // study.depth):
        values = grown.leaves[tree] * 2.0**-BITS * scale
        if tree == 0:
            values = values + study.start * 2.0**-BITS * scale + center
        trees.append(_tree(study, grown, tree, values))
    names = [feature.name.translate(_NAMES) for feature in study.features]
    parameters = {"base_score": "0E0" if number else "5E-1", "num_class": "0", "num_feature": str(len(names))}
    objective = "reg:squarederror" if number else "binary:logistic"
    return json.dumps(
        {
            "version": [2, 1, 0],
            "learner": {
                "attributes": {},
                "feature_names": names,
                "feature_types": ["float"] * len(names),
                "gradient_booster": {
                    "name": "gbtree",
                    "model": {
                        "gbtree_model_param": {"num_parallel_tree": "1", "num_trees": str(len(trees))},
                        "iteration_indptr": list(range(len(trees) + 1)),
                        "tree_info": [0] * len(trees),
                        "trees": trees,
                    },
                },
                "learner_model_param": {**parameters, "boost_from_average": "1", "num_target": "1"},
                "objective": {"name": objective, "reg_loss_param": {"scale_pos_weight": "1"}},
            },
        },
        ensure_ascii=False,
    )


_NAMES = str.maketrans("[]<", "()(")
"""Replaces the characters that XGBoost rejects in feature names."""


def _tree(study: Trees, grown: Ensemble, tree: int, values: npt.NDArray[np.float64]) -> dict[str, Any]:
    """Return one tree in XGBoost's JSON format.

    A node without a split sends all records to the left, so its left child takes its place.
    """
    left: list[int] = []
    right: list[int] = []
    parents: list[int] = []
    indices: list[int] = []
    conditions: list[float] = []

    def add(parent: int, level: int, node: int) -> int:
        """Append a node and its descendants to XGBoost's node arrays, and return the node's index."""
        while level < study.depth and not grown.splits[tree, (1 << level) - 1 + node]:
            level, node = level + 1, 2 * node
        place = len(left)
        left.append(-1)
        right.append(-1)
        parents.append(parent)
        if level == study.depth:
            indices.append(0)
            conditions.append(float(np.float32(values[node])))
            return place
        feature, last = divmod(int(grown.splits[tree, (1 << level) - 1 + node]) - 1, study.bins)
        indices.append(feature)
        conditions.append(float(np.float32(study.features[feature].limit(last))))
        left[place] = add(place, level + 1, 2 * node)
        right[place] = add(place, level + 1, 2 * node + 1)
        return place

    add(_ROOT, 0, 0)
    count = len(left)
    return {
        "base_weights": [0.0] * count,
        "categories": [],
        "categories_nodes": [],
        "categories_segments": [],
        "categories_sizes": [],
        "default_left": [1] * count,  # Missing values are in bin 0, which always goes left.
        "id": tree,
        "left_children": left,
        "loss_changes": [0.0] * count,
        "parents": parents,
        "right_children": right,
        "split_conditions": conditions,
        "split_indices": indices,
        "split_type": [0] * count,
        "sum_hessian": [0.0] * count,
        "tree_param": {
            "num_deleted": "0",
            "num_feature": str(len(study.features)),
            "num_nodes": str(count),
            "size_leaf_vector": "1",
        },
    }
