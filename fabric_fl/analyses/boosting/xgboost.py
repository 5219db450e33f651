"""Export boosted trees as XGBoost's JSON model, with columns in the schema's units and missing values as NaN.

References:
    https://xgboost.readthedocs.io/en/stable/tutorials/saving_model.html: the fields of a model's JSON.
"""

from __future__ import annotations

import json
from typing import Any, NamedTuple

import numpy as np

from fabric_fl.analyses.boosting.bins import Feature
from fabric_fl.analyses.boosting.trees import BITS, STATISTICS_BITS, Ensemble, Trees
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.data.schema import Number

_ROOT = 2147483647
"""The parent of a tree's first node."""
_LEAST_COVER = 2.0**-12  # XGBoost divides by covers.


def to_xgboost(study: Trees, grown: Ensemble) -> str:
    """Return trees as XGBoost's JSON.

    The base margin is added to the first tree's leaves, because XGBoost's versions write `base_score` differently.
    """
    number = isinstance(study.target, Number)
    center, scale = map(float, study.terms.scaling[study.target.name]) if number else (0.0, 1.0)
    trees = []
    for tree in range(study.begun(grown)):
        values = grown.leaves[tree] * 2.0**-BITS * scale
        if tree == 0:
            values = values + study.start * 2.0**-BITS * scale + center
        trees.append(_tree(study, grown, tree, values, scale))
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


class _Node(NamedTuple):
    """A node of an exported tree.

    Attributes:
        parent: The parent's index in XGBoost's arrays.
        level: Its depth in our tree.
        position: Its place within that level.
        cover: Its records' sum of Hessians, by which XGBoost's explanations weight it.
    """

    parent: int
    level: int
    position: int
    cover: float


def _tree(study: Trees, grown: Ensemble, tree: int, values: Float64, scale: float) -> dict[str, Any]:
    """Return one tree in XGBoost's JSON format, given its leaves' values and the scale of the outcome.

    Nodes are numbered breadth first, because XGBoost takes a right child to follow the left one directly. A node
    without a split sends all records to the left, so its left child takes its place.
    """
    statistics = np.ldexp(grown.statistics[tree].astype(np.float64), -STATISTICS_BITS)
    nodes = [_Node(_ROOT, 0, 0, max(_LEAST_COVER, statistics[0, :2].sum()))]
    rows = []  # of each node: left child, feature, threshold or leaf value, and gain
    for place, (_, top, first, cover) in enumerate(nodes):
        level, index = top, first
        while level < study.depth and not grown.splits[tree, (1 << level) - 1 + index]:
            level, index = level + 1, 2 * index
        if level == study.depth:
            rows.append((-1, 0, float(np.float32(values[index])), 0.0))
            continue
        split = (1 << level) - 1 + index
        feature, last = divmod(int(grown.splits[tree, split]) - 1, study.bins)
        rows.append((len(nodes), feature, _threshold(study.features[feature], last), statistics[split, 2] * scale**2))
        # Organisations count a few records with the sibling node, so the sides do not add up to the cover exactly.
        sides = np.maximum(statistics[split, :2], _LEAST_COVER)
        nodes += [_Node(place, level + 1, 2 * index + side, cover * sides[side] / sides.sum()) for side in (0, 1)]
    left, indices, conditions, gains = map(list, zip(*rows, strict=True))
    count, means = len(nodes), list(conditions)
    for place in reversed(range(count)):
        if (child := left[place]) >= 0:
            means[place] = sum(means[each] * nodes[each].cover for each in (child, child + 1)) / nodes[place].cover
    return {
        "base_weights": means,
        "categories": [],
        "categories_nodes": [],
        "categories_segments": [],
        "categories_sizes": [],
        "default_left": [1] * count,  # Missing values are in bin 0, which always goes left.
        "id": tree,
        "left_children": left,
        "loss_changes": gains,
        "parents": [node.parent for node in nodes],
        "right_children": [child + (child >= 0) for child in left],
        "split_conditions": conditions,
        "split_indices": indices,
        "split_type": [0] * count,
        "sum_hessian": [node.cover for node in nodes],
        "tree_param": {
            "num_deleted": "0",
            "num_feature": str(len(study.features)),
            "num_nodes": str(count),
            "size_leaf_vector": "1",
        },
    }


def _threshold(feature: Feature, last: int) -> float:
    """Return a split's threshold as float32, in which XGBoost compares: smaller values go left."""
    limit = feature.limit(last)
    half = 0.5 * 10.0**-feature.column.decimals if isinstance(feature.column, Number) else 0.5
    below, middle, above = np.array([limit - half, limit, limit + half], np.float32).tolist()
    return float(middle if middle > below else above)  # Large amounts have no float32 between two cents.
