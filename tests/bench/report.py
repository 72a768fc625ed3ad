"""Prints the benchmark results and targets as Markdown tables."""

import dataclasses
import math
import os
import platform
import statistics
import sys

COLUMNS = [("requests/s", "rate", ".0f"), ("proxy CPU us", "proxy", ".1f"), ("database CPU us", "store", ".1f"),
           ("load and upstream CPU us", "harness", ".1f"),
           ("mean ms", "mean", ".2f"), ("p50 ms", "p50", ".2f"), ("p99 ms", "p99", ".2f")]


class Target:
    """A bound on the median ratio of a case to its baseline.

    `bound` is a maximum, or a minimum if `at_least` is set. `goal` is a stricter bound that is only reported.
    """

    def __init__(self, name, case, column, baseline, bound, at_least=False, goal=None):
        self.name, self.bound, self.at_least, self.goal = name, bound, at_least, goal
        self._case, self._column, self._baseline = case, column, baseline

    def _ratio(self, case):
        baseline = self._baseline.column(self._column)
        return statistics.median(value / max(other, 0.01) for value, other in zip(case.column(self._column), baseline))

    def row(self):
        ratio = self._ratio(self._case)
        is_met = ratio >= self.bound if self.at_least else ratio <= self.bound
        missed_by = self.bound / ratio if self.at_least else ratio / self.bound
        verdict = "met" if is_met else f"missed by {100 * (missed_by - 1):.0f}%"
        bound = f"{'>=' if self.at_least else '<='} {self.bound:g}" + (f", goal {self.goal:g}" if self.goal else "")
        return f"| {self.name} | {self._baseline.name} | {bound} | {ratio:.2f} | {verdict} |"


def _cell(value, spec):
    return "" if value is None else format(value, spec)


def print_cases(cases):
    print(f"{platform.machine()}, {os.cpu_count()} cores, medians of {len(cases[0].runs)} interleaved runs\n")
    print("| case | " + " | ".join(title for title, _, _ in COLUMNS) + " |")
    print("|---|" + "---:|" * len(COLUMNS))
    for case in cases:
        print(f"| {case.name} | " + " | ".join(_cell(case.median(column), spec) for _, column, spec in COLUMNS) + " |")


def print_targets(targets):
    print("\n| measurement | baseline | target | result | |\n|---|---|---:|---:|---|")
    for target in targets:
        print(target.row())


def median(runs, name):
    """Returns the median of one entry of the dicts `runs`, or NaN if the run was too short to have any."""
    return statistics.median(run[name] for run in runs) if runs else math.nan


def value_range(runs, name, spec):
    """Formats the lowest and highest value of one entry of the dicts `runs`, as in "1.0 to 1.2"."""
    values = sorted(run[name] for run in runs)
    return " to ".join(dict.fromkeys(format(value, spec) for value in values[:1] + values[-1:]))


def progress(title, values):
    print(f"{title}: " + ", ".join(f"{name} {value:.{0 if value >= 100 or value % 1 == 0 else 2}f}" for name, value in values.items()),
          file=sys.stderr, flush=True)


@dataclasses.dataclass
class Figure:
    """A measurement with an optional requirement and goal. The value NaN means that it was not measured."""

    name: str
    value: float
    at_least: float = -math.inf
    at_most: float = math.inf
    goal: float | None = None

    def requirement(self):
        parts = (("at least", self.at_least), ("at most", self.at_most), ("goal", self.goal))
        return "; ".join(f"{word} {bound:g}" for word, bound in parts if bound is not None and math.isfinite(bound))

    def result(self):
        if math.isnan(self.value):
            return ""
        text = f"{self.value:,.0f}" if self.value >= 100 or self.value == int(self.value) else f"{self.value:.2f}"
        return text if self.at_least <= self.value <= self.at_most else f"{text} (missed)"


class Invariant(Figure):
    """A figure whose limit does not depend on the speed of the machine, so it also applies to a smoke run."""


def missed_limits(figures, is_smoke_run):
    """Returns the figures that are outside their limits. A smoke run checks only invariants."""
    return [figure for figure in figures if (figure.value < figure.at_least or figure.value > figure.at_most)
            and (isinstance(figure, Invariant) or not is_smoke_run)]


def print_figures(title, names, columns):
    """Prints a table with one column for each of `names`. Each of `columns` lists the same figures."""
    print(f"\n| {title} | required | {' | '.join(names)} |\n|---|---|" + "---:|" * len(names))
    for row in zip(*columns):
        print(f"| {row[0].name} | {row[0].requirement()} | {' | '.join(figure.result() for figure in row)} |",
              flush=True)
