"""Data classes for the numeric results of regressions and survival analyses: estimates, comparisons and curves.

Sentences, pages and papers are made from them.

A field is None or empty if the totals do not give it: for another kind of analysis, for an earlier version, or because
too few people contribute. Risks are shares from 0 to 1. All intervals are 95% confidence intervals.
"""

from __future__ import annotations

from dataclasses import dataclass

VIF_WARNING, VIF_LIMIT = 10, 100
"""The VIF from which a results table gets a note on collinearity, and the VIF from which it is withheld."""


@dataclass(frozen=True)
class Estimate:
    """A number with its interval and standard error; the standard error of a ratio is that of its logarithm."""

    value: float
    low: float | None = None
    high: float | None = None
    error: float | None = None


@dataclass(frozen=True)
class Time:
    """A time since the start of observation.

    Attributes:
        value: In the unit of the time column, such as 1095.
        count: The same time in everyday units, such as 3.
        unit: Unit of `count`, such as "years". Always a plural; "" if the column has no unit.
    """

    value: float
    count: float
    unit: str


@dataclass(frozen=True)
class LevelOutcome:
    """The outcome if everyone had one level or value of a column.

    Attributes:
        level: The name of the level, such as "yes"; "" for a number, and for a curve of all people.
        number: The value to which a numeric column is set, in the column's unit; None for a level.
        estimate: The risk, the mean, or the mean count in one unit of time.
    """

    level: str
    number: float | None
    estimate: Estimate


@dataclass(frozen=True)
class Comparison:
    """Risks or means at the levels of a column, with the same mix of organisations in each.

    Attributes:
        groups: The compared groups, with the reference level first. For a numeric column: its 10th and 90th
            percentiles, and the median between them if the model has its square.
        people: How many people the groups are standardised to. An organisation's people are left out if it has fewer
            than half the minimum cell size in a group.
        difference: The second group minus the first; None unless there are exactly two.
        ratio: The second group divided by the first: a risk ratio or a rate ratio.
        is_adjusted: Whether the groups also have the same mix of the model's other columns.
        time: For a time to event, the time horizon at which the risks are compared.
    """

    groups: tuple[LevelOutcome, ...]
    people: int
    difference: Estimate | None = None
    ratio: Estimate | None = None
    is_adjusted: bool = False
    time: Time | None = None

    @property
    def facts(self) -> dict[str, float]:
        """Return the groups' standardised risks or means and their difference, keyed as in `Report.facts`."""
        facts = {f"standardised {group.level or group.number}": group.estimate.value for group in self.groups}
        if self.difference is not None:
            ends = {"difference_low": self.difference.low, "difference_high": self.difference.high}
            facts["difference"] = self.difference.value
            facts |= {name: end for name, end in ends.items() if end is not None}
        return facts | ({} if self.time is None else {"horizon": self.time.value})


@dataclass(frozen=True)
class Subgroups:
    """A comparison within each level of another column, with which the model has an interaction.

    Attributes:
        column: The name of that other column.
        comparisons: Each level's name and comparison; empty if too few people contribute.
        interaction_p: The joint test of the interaction, Holm-corrected if the compared column has several
            interactions.
        differences_p: The test of whether the subgroups' differences are equal. For two subgroups, it is below 0.05
            if the interval of the difference of their differences excludes 0.
    """

    column: str
    comparisons: tuple[tuple[str, Comparison], ...]
    interaction_p: float | None
    differences_p: float | None


@dataclass(frozen=True)
class Effect:
    """A coefficient as people read it: an odds, rate or hazard ratio, or a difference in a linear regression.

    Attributes:
        label: As in the results table, such as "age, per 10 years".
        level: The level that is compared; "" for a number.
        against: The level that it is compared with; "" for a number.
        per: The increase in a numeric column that the estimate refers to; 1 for a level.
        estimate: The ratio or difference; None if it could not be estimated. It has no confidence interval in a
            penalised regression, or if `same_outcome` is given.
        p: P-value of the coefficient's Wald test.
        unadjusted: The estimate adjusted for the organisation only.
        why: Why there is no estimate; "" if there is one.
        same_outcome: If everyone in the level, or everyone else, has the same outcome: about how many people in the
            level have the outcome, and how many do not.
    """

    label: str
    level: str = ""
    against: str = ""
    per: float = 1.0
    estimate: Estimate | None = None
    p: float | None = None
    unadjusted: Estimate | None = None
    why: str = ""
    same_outcome: tuple[int, int] | None = None


@dataclass(frozen=True)
class ColumnFindings:
    """What a regression found about one column of the table.

    Attributes:
        name: Name of the column.
        effects: The column's effects: one for a numeric or yes-or-no column, or one for each level but the reference.
            With an interaction, the effects are reported at the mean of the interacting column.
        p: P-value of the joint Wald test of the column's coefficients, including its square but not its missing-value
            indicator. The test is robust if the standard errors are.
        holm_p: `p`, Holm-corrected over all columns that have a p-value.
        has_square: Whether the model has its square.
        hazards_p: P-value of the column's test of proportional hazards.
        changes_p: P-value of the proportional hazards and Wald tests combined, from the sum of their chi-squared
            values.
        organisations_p: Cochran's Q: whether the organisations' estimates differ. Bonferroni-corrected over levels.
        vif: Its variance inflation factor.
        comparison: Risks or means at its levels. They have confidence intervals only for the column that the question
            asks about.
    """

    name: str
    effects: tuple[Effect, ...]
    p: float | None = None
    holm_p: float | None = None
    has_square: bool = False
    hazards_p: float | None = None
    changes_p: float | None = None
    organisations_p: float | None = None
    vif: float | None = None
    comparison: Comparison | None = None

    @property
    def has_estimate(self) -> bool:
        """Return whether the column has a coefficient, so that the other columns are adjusted for it."""
        return any(effect.estimate is not None for effect in self.effects)


@dataclass(frozen=True)
class Curve:
    """The survival curve of one group: the proportion without the event at each of `Curves.times`.

    Attributes:
        level: The name of the group's level; "" for a numeric column, and for a curve of all people.
        number: The value to which a numeric column is set, in the column's unit; None for a level.
        survival: The proportion without the event at each time, starting at 1. In tasks of earlier versions, it may end
            before the last time.
        at_risk: The approximate number of people still observed at each time. For a numeric column it counts all
            people, because they are not divided into groups.
    """

    level: str
    number: float | None
    survival: tuple[float, ...]
    at_risk: tuple[int, ...]


@dataclass(frozen=True)
class Curves:
    """The survival curves of an analysis's groups, and the comparisons that are derived from them.

    Attributes:
        times: Time 0, followed by the end of each time step. The curves are known only at these times.
        curves: The curve of each group, with the reference level first.
        is_adjusted: Whether the curves are adjusted for other columns. Unadjusted curves of a column's levels are
            Kaplan-Meier curves.
        is_pooled: Whether an earlier version pooled all records, so that differences between organisations can
            distort them.
        early: The groups' risks at the time, before the time horizon, at which the curves deviate most from
            proportional hazards; None if there is no such time.
        mean_time: The mean time without the event up to the time horizon (restricted mean), in the unit of the time
            column. Only for Kaplan-Meier curves.
    """

    times: tuple[Time, ...]
    curves: tuple[Curve, ...]
    is_adjusted: bool = False
    is_pooled: bool = False
    early: Comparison | None = None
    mean_time: Comparison | None = None


@dataclass(frozen=True)
class Tenth:
    """One group of a calibration table: people with a similar predicted risk.

    Attributes:
        expected: Their mean predicted risk.
        observed: The share of them with the outcome.
        low: Lower confidence limit of `observed`.
        high: Upper confidence limit of `observed`.
        people: Number of people in the group.
    """

    expected: float
    observed: float
    low: float
    high: float
    people: int


@dataclass(frozen=True)
class Prediction:
    """How well a logistic regression predicts for the people to whom it was fitted.

    Attributes:
        low: The 10th percentile of the risks that the calculator predicts for them.
        high: The 90th percentile.
        auc: The AUC of pairs from the same organisation.
        calibration: Predicted and observed risks, by range of predicted risk.
    """

    low: float | None = None
    high: float | None = None
    auc: Estimate | None = None
    calibration: tuple[Tenth, ...] = ()


@dataclass(frozen=True)
class Findings:
    """What a regression or a survival analysis found.

    Attributes:
        kind: linear, logistic, poisson, cox or survival.
        organisations: Number of organisations that took part.
        records: Number of analysed records.
        people: How many people have these records; None if an earlier version did not count them.
        outcomes: How many records have the outcome, or the sum of a count; None for a number.
        overall: The risk, mean or rate of all records; None for a time to event.
        coefficients: Number of the regression's coefficients, without intercepts.
        is_robust: Whether standard errors are robust, and clustered by patient if patients have several records.
        columns: The findings about each column, in the order of the model. In a survival analysis, the column whose
            groups are compared, with the log-rank test as its `p`.
        about: The name of the column that the question asks about: the one that the plan names, or the model's only
            column. "" if there is none.
        comparison: Risks or means at the levels of that column, for a time to event at the time horizon. One group
            for a survival curve of all people.
        subgroups: That comparison within each level of another column.
        joint_p: The joint test of all columns.
        link_p: P-value of the link test. If it is small, an association may not be linear.
        most_alike: The column with the highest VIF and the one most closely correlated with it.
        curves: Survival curves, for a time to event.
        prediction: AUC and calibration, for a logistic regression.
    """

    kind: str
    organisations: int
    records: int
    people: int | None = None
    outcomes: int | None = None
    overall: float | None = None
    coefficients: int = 0
    is_robust: bool = False
    columns: tuple[ColumnFindings, ...] = ()
    about: str = ""
    comparison: Comparison | None = None
    subgroups: Subgroups | None = None
    joint_p: float | None = None
    link_p: float | None = None
    most_alike: tuple[str, str] | None = None
    curves: Curves | None = None
    prediction: Prediction | None = None

    @property
    def column(self) -> ColumnFindings | None:
        """Return the findings for the column that the analysis plan asks about; None if there is none."""
        return next((column for column in self.columns if column.name == self.about), None)

    @property
    def highest_vif(self) -> float:
        """Return the highest variance inflation factor of any column; 1 if none has one."""
        return max((column.vif or 1.0 for column in self.columns), default=1.0)

    @property
    def horizon(self) -> Time | None:
        """Return the follow-up time at which the groups' risks are compared; None if there is no such comparison."""
        return None if self.comparison is None else self.comparison.time
