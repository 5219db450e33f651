"""Wrap a committed model in Keras preprocessing layers, so that the exported model takes raw values by column name."""

from __future__ import annotations

import re
from typing import Any

import numpy as np

from fabric_fl.data import DataSpec
from fabric_fl.data.parsing.categories import words_of
from fabric_fl.data.schema import Category, Column, Number, YesNo
from fabric_fl.data.values import missing_in
from fabric_fl.learning.tff.runtime import tensorflow

_NAN = float("nan")


def with_named_inputs(model: Any, terms: DataSpec, loss: str) -> Any:
    """Wrap a Keras model in layers, so that it takes one raw input per table column and returns unscaled predictions.

    Numeric inputs are float32 in the schema's unit, NaN if missing. Categorical and yes-no inputs are strings; an
    unknown string gives NaN, unless the column has a catch-all level. Each input is named after its column, with "_"
    for any character but an ASCII letter or digit. The output is probabilities, or a number in the target's unit.
    """
    keras = tensorflow().keras
    inputs, parts = {}, []
    for column in terms.schema.features:
        name = re.sub(r"[^A-Za-z0-9_]", "_", column.name)
        kind = "float32" if isinstance(column, Number) else "string"
        inputs[name] = keras.Input((1,), dtype=kind, name=name)
        parts += (
            _number_inputs(inputs[name], column, terms)
            if isinstance(column, Number)
            else [_word_inputs(inputs[name], column, terms)]
        )
    joined = keras.layers.Concatenate()(parts) if len(parts) > 1 else parts[0]
    output = _apply_model(model, joined)
    if loss.endswith("_from_logits"):
        output = keras.layers.Activation("sigmoid" if output.shape[-1] == 1 else "softmax")(output)
    target = terms.schema.column(terms.schema.target)
    if isinstance(target, Number):
        center, scale = map(float, terms.scaling[target.name])
        output = keras.layers.Rescaling(scale, offset=center)(output)
    return keras.Model(inputs, output)


def _apply_model(model: Any, inputs: Any) -> Any:
    """Apply a model to inputs. A Sequential model is copied layer by layer, so that Keras 3 can load the result."""
    if type(model) is not tensorflow().keras.Sequential:
        return model(inputs)
    for layer in model.layers:
        again = type(layer).from_config(layer.get_config())
        inputs = again(inputs)
        again.set_weights(layer.get_weights())
    return inputs


def _number_inputs(values: Any, column: Number, terms: DataSpec) -> list[Any]:
    """Return Keras tensors for a numeric column: its standardised value, and any indicator of missing values."""
    tf = tensorflow()
    center, scale = map(float, terms.scaling[column.name])
    scaled = tf.keras.layers.Normalization(axis=None, mean=center, variance=scale**2)(values)
    if not column.flagged:
        return [scaled]
    missing = tf.math.is_nan(values)
    return [tf.where(missing, tf.zeros_like(scaled), scaled), tf.cast(missing, tf.float32)]


def _word_inputs(values: Any, column: Column, terms: DataSpec) -> Any:
    """Return a Keras tensor that encodes the raw strings of a yes-no or categorical column as model inputs.

    A frozen embedding serves as the lookup table, with a row per accepted spelling. Row 0 is for all other strings: it
    encodes the level that has the catch-all alias "*", or is NaN if the column has no such level.
    """
    keras = tensorflow().keras
    assert isinstance(column, YesNo | Category)
    known = words_of(column)
    width = column.width
    nothing = [_NAN] if column.needs_value else _encoded_value(column, missing_in(np.zeros(0, np.int64)))
    rows: dict[str, list[float]] = {}
    for word in ("", *terms.schema.missing, *column.missing):
        rows |= dict.fromkeys(_spellings(word), nothing)
    for word, value in known.items():  # These come last, so that a column's own word overrides a missing-value word.
        if word != "*":
            rows |= dict.fromkeys(_spellings(word), _encoded_value(column, value))
    unknown = _encoded_value(column, known["*"]) if "*" in known else [_NAN] * width
    table = np.array([unknown, *rows.values()], np.float32)
    index = keras.layers.StringLookup(vocabulary=list(rows), num_oov_indices=1)(values)
    codes = keras.layers.Embedding(len(table), width, embeddings_initializer="zeros", trainable=False)
    coded = keras.layers.Flatten()(codes(index))
    codes.set_weights([table])
    return coded


def _encoded_value(column: Column, value: int) -> list[float]:
    """Return the model inputs that encode one stored value of a categorical or yes-no column."""
    return [float(part[0]) for part in column.inputs(np.array([value], np.int64))]


def _spellings(word: str) -> tuple[str, ...]:
    """Return a word's distinct case variants: as given, lower case, upper case and capitalised."""
    return tuple(dict.fromkeys((word, word.lower(), word.upper(), word.capitalize())))
