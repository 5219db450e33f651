"""The score exchange: a score for each masked update, computed on secret shares (docs/specification/score-exchange.md).

A score is the inner product of a validator's gradient with an update. Each trainer of a round, a *holder*, shares a
sketch of its update. Each that validates, a *prober*, shares two probes. One multiplication of the shares then opens
the products to that prober, and nothing else.
"""
