"""The targets, and the two tables of the output."""

import math
import operator
import statistics
from dataclasses import dataclass

from . import experiments as ex
from . import shop
from .bench import Sample

MEASURES = {
    "rate": "throughput",
    "p50_ms": "median",
    "p99_ms": "p99",
    "cpu_us": "CPU time",
    "item_rate": "items/s",
    "item_bytes": "bytes/item",
}
COMPARISONS = {"at least": operator.ge, "at most": operator.le, "under": operator.lt}


@dataclass(frozen=True)
class Target:
    """A line of the table: a measure of a contender, divided by that of `baseline` if it has one."""

    row: str
    load: str
    contender: str
    baseline: str | None
    bar: float | None
    goal: float | None
    measure: str = "rate"
    comparison: str = "at least"

    def title(self) -> str:
        contenders = " / ".join(filter(None, (self.contender, self.baseline)))
        return f"{self.load}: {MEASURES[self.measure]}, {contenders}"

    def show(self, value: float) -> str:
        return f"{value:.3g}x" if self.baseline else f"{value:.3g} ms"

    def advice(self, lab: ex.Lab) -> str | None:
        """Returns why the target cannot be measured on this machine, and what to do."""
        if self.row == shop.DISK and lab.is_quick:
            return "--quick loads too few items for the engine to write sorted files"
        if (self.row, self.baseline) == (shop.TRANSFER, ex.OLD) and ex.OLD not in lab.missing:
            return lab.missing.get(shop.OLD_TRANSACTIONS)
        if self.contender in lab.missing:
            return lab.missing[self.contender]
        # The steady rate is derived from etcd's peak.
        return lab.missing.get(ex.ETCD if self.load == ex.STEADY_PUT else self.baseline or "")


# The bar and the goal of each workload of the shop, relative to PostgreSQL.
SHOP_BARS: dict[str, tuple[float, float | None]] = {
    "shop-query": (1.1, 2),
    "shop-filter": (0.7, 1.2),
    "shop-scan": (0.4, 1),
    "shop-batch-get": (1, 1.5),
    "shop-batch-put": (0.85, 1.5),
    "shop-indexed-put": (1.05, 1.5),
    "shop-transfer": (0.75, 1.2),
    "shop-get": (1.76, 2.5),
    "shop-put": (1.48, 2),
    "shop-hot-counter": (32, None),
}

TARGETS = [
    Target("put", "put", ex.HTTP, ex.ETCD, 1.8, 3),
    Target("put", "put", ex.HTTP, ex.POSTGRES, 1.2, 2),
    Target("get", "get", ex.HTTP, ex.POSTGRES, 1, 1.5),
    Target("grpc", "put", ex.GRPC, ex.ETCD, 1.7, 2.5),
    *(
        Target("transactions", f"{ex.MANY_CALLERS}, {name}", workload, ex.PUT, bar, goal)
        for name in (ex.HTTP, ex.CLIENT)
        for workload, bar, goal in (
            (ex.LOCAL, 0.6, None),
            (ex.TRANSFER, 0.2, 0.3),
            (ex.TEN, 0.05, 0.08),
        )
    ),
    *(
        Target("transactions", load, workload, ex.PUT, bar, None, "p50_ms", "at most")
        for load in (f"{ex.ONE_CALLER}, {name}" for name in (ex.HTTP, ex.CLIENT))
        for workload, bar in ((ex.LOCAL, 1.5), (ex.TRANSFER, 3), (ex.TEN, 5))
    ),
    *(
        Target("transfer", ex.TRANSFER, contender, baseline, None, 1)
        for contender in (ex.CLIENT, ex.HTTP)
        for baseline in (ex.ETCD, ex.POSTGRES)
    ),
    Target("bare", ex.ONE_NODE_GET, ex.HTTP, ex.BARE, 0.6, 0.8),
    Target("latency", ex.STEADY_PUT, ex.HTTP, None, 10, 5, "p99_ms", "under"),
    Target("latency", ex.STEADY_PUT, ex.HTTP, ex.ETCD, 0.25, None, "p99_ms", "at most"),
    Target("cpu", ex.LIGHT_PUT, ex.NEW, ex.OLD, 0.6, 0.4, "cpu_us", "at most"),
    Target("slow-disk", ex.SLOW_GET, ex.MANY_CALLERS, ex.ONE_CALLER, 10, 30),
    Target("slow-disk", ex.SLOW_A, ex.MANY_CALLERS, ex.ONE_CALLER, 10, 30),
    Target("cached", ex.CACHED_GET, ex.BESIDE_SLOW, ex.BESIDE_FAST, 2, None, "p99_ms", "at most"),
    *(
        Target(row, load.format(workload), ex.NEW, ex.OLD, 0.97, 1.2)
        for row, load in (("client", ex.CLIENT_LOAD), ("embedded", ex.EMBEDDED_LOAD))
        for workload in ("put", "get")
    ),
    *(Target(it, it, ex.HTTP, ex.POSTGRES, *SHOP_BARS[it], "item_rate") for it in SHOP_BARS),
    Target(shop.DISK, shop.DISK, ex.POSTGRES, ex.HTTP, 2.2, 3, "item_bytes"),
    *(Target(it, it, ex.HTTP, ex.OLD, 0.97, None, "item_rate") for it in SHOP_BARS),
    Target(shop.DISK, shop.DISK, ex.OLD, ex.HTTP, 0.97, None, "item_bytes"),
    *(
        Target(shop.LARGE, shop.BY_SIZE.format(it), shop.TENFOLD.format(name), name, bar, None)
        for it in (shop.QUERY, shop.GET)
        for name, bar in ((ex.HTTP, 0.6), (ex.POSTGRES, None))
    ),
    *(
        Target(shop.BESIDE_SCANS, it, ex.BESIDE_FOUR_SCANS, ex.ALONE, 3, None, "p99_ms", "at most")
        for it in shop.GETS_BESIDE_SCANS
    ),
    *(
        Target(shop.SLOW_DISK, shop.ON_SLOW_DISK.format(it), ex.MANY_CALLERS, ex.ONE_CALLER, 10, 30)
        for it in (shop.QUERY, shop.GET)
    ),
]
ROWS = list(dict.fromkeys(target.row for target in TARGETS))


def _outcome(target: Target, lab: ex.Lab) -> tuple[str, str, str]:
    """Returns the median of the rounds, their range, and the verdict."""
    if target.advice(lab):
        return "", "", "skipped"
    samples = lab.results.get((target.load, target.contender), [])
    values: list[float] = [getattr(sample, target.measure) or math.nan for sample in samples]
    if target.baseline:
        baseline = lab.results.get((target.load, target.baseline), [])
        divisors = [getattr(sample, target.measure) or math.nan for sample in baseline]
        values = [value / divisor for value, divisor in zip(values, divisors, strict=False)]
        samples = samples + baseline
    if not values or any(map(math.isnan, values)):
        return "", "", "failed"
    median, meets = statistics.median(values), COMPARISONS[target.comparison]
    # Failed operations have no latency, so they could make a result look better.
    if errors := sum(sample.errors for sample in samples):
        verdict = f"invalid: {errors} errors"
    elif target.goal is not None and meets(median, target.goal):
        verdict = "goal met"
    elif target.bar is None:
        verdict = "" if target.goal is None else "goal missed"
    else:
        verdict = "bar met" if meets(median, target.bar) else "MISSED"
    return target.show(median), f"{target.show(min(values))} to {target.show(max(values))}", verdict


def _markdown(lines: list[list[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    lines = [lines[0], ["-" * width for width in widths], *lines[1:]]
    return "\n".join(f"| {' | '.join(map(str.ljust, line, widths))} |" for line in lines)


def verdicts(targets: list[Target], lab: ex.Lab) -> str:
    lines = [["row", "target", "measured", "rounds", "bar", "goal", "result"]]
    for target in targets:
        median, spread, verdict = _outcome(target, lab)
        bar = "" if target.bar is None else f"{target.comparison} {target.show(target.bar)}"
        goal = "" if target.goal is None else target.show(target.goal)
        lines.append([target.row, target.title(), median, spread, bar, goal, verdict])
    return _markdown(lines)


def _median(samples: list[Sample], measure: str) -> float:
    return float(statistics.median(getattr(sample, measure) for sample in samples))


def _figure(value: float) -> str:
    return "" if value == 0 else f"{value:.3g}" if value < 100 else f"{value:,.0f}"


def figures(lab: ex.Lab) -> str:
    lines = [["load", "contender", "operations/s", "p50 ms", "p99 ms", "servers' CPU µs", "errors"]]
    of_items = {"items/s": "item_rate", "CPU µs/item": "item_cpu_us", "bytes/item": "item_bytes"}
    lines[0] += of_items
    for (load, contender), samples in lab.results.items():
        rate, cpu = (f"{_median(samples, it):,.0f}" for it in ("rate", "cpu_us"))
        p50, p99 = (f"{_median(samples, it):.3f}" for it in ("p50_ms", "p99_ms"))
        item_rate, item_cpu, item_bytes = (
            _figure(_median(samples, it)) for it in of_items.values()
        )
        # The node's CPU time includes the other callers' requests.
        if contender in (ex.BESIDE_SLOW, ex.BESIDE_FAST, ex.BESIDE_FOUR_SCANS):
            cpu = item_cpu = ""
        if load == shop.DISK:
            rate = p50 = p99 = cpu = ""
        errors = str(sum(it.errors for it in samples))
        lines.append(
            [load, contender, rate, p50, p99, cpu, errors, item_rate, item_cpu, item_bytes]
        )
    # Only the shop's rows count items.
    if not any(cell for line in lines[1:] for cell in line[-len(of_items) :]):
        lines = [line[: -len(of_items)] for line in lines]
    return _markdown(lines)
