"""Measures latency at fractions of a cluster's capacity, beside a server that stores nothing."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median

from clusters import BenchmarkError, Cluster, Json

LOADS = {"1/4": 0.25, "1/2": 0.5, "3/4": 0.75}
PERCENTILES = {"p50": "p50_us", "p99": "p99_us", "p99.9": "p999_us"}


@dataclass
class Series:
    """The rounds of one workload at one rate against one cluster."""

    workload: str
    load: str
    cluster: Cluster
    reports: list[Json] = field(default_factory=list)

    def median_ms(self, percentile: str) -> float:
        return float(median(it[PERCENTILES[percentile]] for it in self.reports)) / 1e3

    def cell(self, percentile: str) -> str:
        values = [it[PERCENTILES[percentile]] / 1e3 for it in self.reports]
        return f"{self.median_ms(percentile):.1f} ({min(values):.1f} to {max(values):.1f})"


def measure(
    clusters: Sequence[Cluster], workload: str, capacity: float, rounds: int, options: Sequence[object]
) -> list[Series]:
    """Runs the rounds of every load. The clusters and the loads take turns, so that all meet the same noise."""
    all_series = [Series(workload, load, cluster) for load in LOADS for cluster in clusters]
    for _ in range(rounds):
        for series in all_series:
            rate = capacity * LOADS[series.load]
            report = series.cluster.load("--workload", workload, "--rate", rate, *options)
            if not report["per_second"]:
                raise BenchmarkError(f"{series.cluster.name} completed no {workload}: {report['first_failure']}")
            series.reports.append(report)
    return all_series


def show(all_series: Sequence[Series]) -> None:
    """Prints a Markdown table with the median and the range of the rounds."""
    percentiles = " | ".join(f"{it}, ms" for it in PERCENTILES)
    print(f"\n| Operation | Load | Server | Per second | {percentiles} |\n|{'---|' * (4 + len(PERCENTILES))}")
    for series in sorted(all_series, key=lambda it: (it.workload != "put", LOADS[it.load])):
        rate = median(it["per_second"] for it in series.reports)
        cells = " | ".join(series.cell(it) for it in PERCENTILES)
        print(f"| {series.workload} | {series.load} | {series.cluster.name} | {rate:,.0f} | {cells} |")
    print(flush=True)
