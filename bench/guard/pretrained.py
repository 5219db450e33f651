"""Three members fine-tune a pretrained transformer, in full and with LoRA, and one of them makes a mistake.

The texts are those of Debian's package `fortunes`, by topic. This needs PyTorch, transformers and peft, which
`make test-libraries` installs into .venv-libraries.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import numpy as np
import peft
import torch
import transformers

from bench.guard.rounds import Weights, task

SOURCE = "sentence-transformers/all-MiniLM-L6-v2"
TEXTS, TOPICS = Path("/usr/share/games/fortunes"), ("computers", "food", "law", "sports", "startrek")
RATES = {"in full": 1e-4, "with LoRA": 3e-3}
MISTAKES = ("100 times the rate", "ten times its update", "new weights in each round")
HONEST = ("five times the epochs", "a quarter of the batch size")
_ROUNDS, _BATCH, _EACH, _OF_A_TOPIC, _TOKENS = 3, 16, 128, 140, 20
_ODD = 2


class _FineTuning:
    """Runs tasks from the same first model, on the same records."""

    def __init__(self, how: str, seed: int) -> None:
        self._how, self._seed = how, seed
        random = np.random.default_rng(seed)
        by_topic = [random.permutation((TEXTS / topic).read_text().split("\n%\n"))[:_OF_A_TOPIC] for topic in TOPICS]
        self._tokens = transformers.AutoTokenizer.from_pretrained(SOURCE)(
            [str(text) for texts in by_topic for text in texts],
            padding="max_length",
            truncation=True,
            max_length=_TOKENS,
            return_tensors="pt",
        )
        self._labels = torch.tensor([number for number, texts in enumerate(by_topic) for _ in texts])
        order = torch.from_numpy(random.permutation(len(self._labels)))
        self._members, self._test = order[: 3 * _EACH].split(_EACH), order[3 * _EACH :]
        torch.manual_seed(seed)
        self._model = transformers.AutoModelForSequenceClassification.from_pretrained(SOURCE, num_labels=len(TOPICS))
        if how == "with LoRA":
            self._model = peft.get_peft_model(self._model, peft.LoraConfig(task_type="SEQ_CLS", r=8, lora_alpha=16))
        self._trained = {name: weight for name, weight in self._model.named_parameters() if weight.requires_grad}
        self._first = self._weights()

    def run(self, odd: str, *, has_guard: bool) -> tuple[float, str]:
        """Return the last model's accuracy, and what the guard did, if the third member is `odd` or `absent`."""
        with task(self._first, has_guard=has_guard) as made:
            for number in range(_ROUNDS):
                present = range(_ODD if odd == "absent" else _ODD + 1)
                own = {member: odd if member == _ODD else "" for member in present}
                made.add({str(at): (self._train(made.weights, at, number, own[at]), _EACH) for at in present})
        self._load(made.weights)
        with torch.no_grad():
            predicted = self._logits(self._test, is_training=False).argmax(1)
        accuracy = float((predicted == self._labels[self._test]).float().mean())
        left_out = sum(str(_ODD) in found.suspects for found in made.found)
        longest = max((found.overlong.get(str(_ODD), 0) for found in made.found), default=0) / 100
        outcome = f"left out in {left_out} of {_ROUNDS} rounds" if left_out else "only reported"
        return accuracy, f"{outcome}; {longest:.1f} times the usual length" if longest else "nothing"

    def _train(self, start: Weights, member: int, number: int, odd: str) -> Weights:
        torch.manual_seed(self._seed + 100 * number + member)
        self._load(start)
        if odd == "new weights in each round":  # As if the checkpoint had not been loaded.
            for weight in self._trained.values():
                if weight.dim() > 1:
                    torch.nn.init.normal_(weight, std=0.02)
        rate = RATES[self._how] * (100 if odd == "100 times the rate" else 1)
        optimizer, rows = torch.optim.AdamW(self._trained.values(), rate, fused=True), self._members[member]
        for _ in range(5 if odd == "five times the epochs" else 1):
            for batch in rows[torch.randperm(_EACH)].split(
                _BATCH // 4 if odd == "a quarter of the batch size" else _BATCH
            ):
                optimizer.zero_grad()
                torch.nn.functional.cross_entropy(self._logits(batch, is_training=True), self._labels[batch]).backward()
                optimizer.step()
        factor = 10 if odd == "ten times its update" else 1
        return {name: start[name] + factor * (array - start[name]) for name, array in self._weights().items()}

    def _logits(self, rows: torch.Tensor, *, is_training: bool) -> torch.Tensor:
        inputs = {name: self._tokens[name][rows] for name in ("input_ids", "attention_mask")}
        return self._model.train(is_training)(**inputs).logits

    def _weights(self) -> Weights:
        return {name: weight.detach().numpy().copy() for name, weight in self._trained.items()}

    def _load(self, weights: Weights) -> None:
        for name, weight in self._trained.items():
            weight.data = torch.tensor(weights[name])


def table(seed: int) -> Iterator[str]:
    """Yield the lines of a table with one run for each way of fine-tuning and each mistake."""
    transformers.logging.set_verbosity_error()
    yield "| fine-tuning | one member has | without that member | no guard | with the guard | what the guard did |"
    yield "|---|---|--:|--:|--:|---|"
    for how in RATES:
        tuning = _FineTuning(how, seed)
        oracle, _ = tuning.run("absent", has_guard=False)
        for odd in (*MISTAKES, *HONEST):
            guarded, outcome = tuning.run(odd, has_guard=True)
            plain = tuning.run(odd, has_guard=False)[0] if "left out" in outcome else guarded
            label = odd if odd in MISTAKES else f"{odd}, honestly"
            yield f"| {how} | {label} | {oracle:.0%} | {plain:.0%} | {guarded:.0%} | {outcome} |"
