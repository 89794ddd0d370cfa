"""The experiments with a shop's orders. Most rows are named after a workload of `stator bench`."""

import contextlib
import functools
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from . import experiments as ex
from . import postgres, stator
from .bench import Bench, Load, Sample
from .processes import wait_until_idle
from .shop_sql import PostgresShop

GET, QUERY, SCAN, TRANSFER = "shop-get", "shop-query", "shop-scan", "shop-transfer"
DISK, LARGE = "shop-disk", "shop-large"
BESIDE_SCANS, SLOW_DISK = "shop-beside-scans", "shop-slow-disk"

# The workloads in the order in which they run, each with its number of callers.
READS = {SCAN: 1, GET: 64, QUERY: 16, "shop-filter": 16, "shop-batch-get": 16}
WRITES = {
    "shop-put": 64,
    "shop-batch-put": 16,
    "shop-indexed-put": 64,
    "shop-hot-counter": 64,
    TRANSFER: 64,
}
GROUP = (*READS, DISK, *WRITES)

BY_SIZE, TENFOLD, ON_SLOW_DISK = "{} by size", "{} with 10x the items", "{}, slow disk"
# The gets beside scans, each with its rate.
GETS_BESIDE_SCANS = {f"{GET} at full speed": None, f"{GET} at 1,000/s": ex.LIGHT_RATE}

# The key in `Lab.missing` if the old build has no transactions.
OLD_TRANSACTIONS = "old transactions"

ORDERS = 300_000
# About five times the cache of the smallest node.
SLOW_DISK_ORDERS = 150_000
# The engine gets this long after the load to delete the files that it has compacted.
DISK_SETTLE_SECONDS = 15
COMPACTION_SECONDS_MAX = 120


def _measure(bench: Bench, load: Load) -> Sample:
    """Measures with a new seed. With the same one, a turn would find its items in the caches."""
    return bench.with_arguments(f"--seed={random.getrandbits(64)}").measure(load)


@dataclass(frozen=True)
class StatorShop:
    nodes: stator.Nodes
    data: Path

    def fill(self, records: int) -> None:
        self.nodes.client().fill(records, GET)

    def measure(self, load: Load) -> Sample:
        return _measure(replace(self.nodes.http(), threads=1), load)

    def disk_bytes(self) -> float:
        """The mean size of a node's sorted files. Like PostgreSQL's log, the others are bounded."""
        total = 0
        for file in self.data.glob("**/tables/*"):
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_size
        return total / len(self.nodes.endpoints)


Shop = StatorShop | PostgresShop


def order_count(lab: ex.Lab) -> int:
    return lab.records if lab.is_quick else ORDERS


def _load(lab: ex.Lab, workload: str) -> Load:
    return replace(lab.load(workload), records=order_count(lab), clients=(READS | WRITES)[workload])


def _start(
    lab: ex.Lab, stack: contextlib.ExitStack, folder: Path, contenders: list[str], orders: int
) -> dict[str, Shop]:
    """Starts and loads those contenders that are installed."""
    shops: dict[str, Shop] = {}
    for name in (it for it in contenders if it not in lab.missing):
        if name == ex.POSTGRES:
            shops[name] = PostgresShop(stack.enter_context(postgres.cluster()))
        else:
            program, data = lab.old if name == ex.OLD else lab.program, folder / f"{name}-{orders}"
            nodes = stack.enter_context(stator.cluster(program, data))
            # Both builds get the same load generator.
            shops[name] = StatorShop(replace(nodes, program=lab.program), data)
        start = time.monotonic()
        shops[name].fill(orders)
        seconds = time.monotonic() - start
        print(f"  {name}: loaded {orders:,} orders in {seconds:.0f} s", file=sys.stderr)
    wait_until_idle(COMPACTION_SECONDS_MAX)
    # Otherwise the kernel would write the loaded data during the first turns.
    os.sync()
    return shops


def orders(lab: ex.Lab, rows: set[str], folder: Path) -> None:
    """Loads each contender once. The writes run last, because they change the table's size."""
    contenders = [ex.HTTP]
    contenders += [ex.OLD] if rows.intersection(GROUP) else []
    contenders += [ex.POSTGRES] if rows != {BESIDE_SCANS} else []
    with contextlib.ExitStack() as stack:
        shops = _start(lab, stack, folder, contenders, order_count(lab))
        settled = time.monotonic() + DISK_SETTLE_SECONDS
        for workload in (it for it in READS if it in rows):
            lab.compare(workload, _load(lab, workload), shops)
        if BESIDE_SCANS in rows:
            _gets_beside_scans(lab, shops[ex.HTTP])
        if DISK in rows:
            time.sleep(max(0, settled - time.monotonic()))
            for name, shop in shops.items():
                size = shop.disk_bytes() / order_count(lab)
                lab.results[DISK, name] = [Sample(0, 0, 0, 0, errors=0, item_bytes=size)]
        if LARGE in rows:
            _tenfold(lab, folder, shops)
        for workload in (it for it in WRITES if it in rows):
            if workload == TRANSFER and OLD_TRANSACTIONS in lab.missing:
                shops.pop(ex.OLD)
            lab.compare(workload, _load(lab, workload), shops)


def _gets_beside_scans(lab: ex.Lab, shop: Shop) -> None:
    def beside_scans(gets: Load) -> Sample:
        seconds = gets.warmup + gets.seconds + 1
        load = replace(_load(lab, SCAN), clients=4, warmup=0, seconds=seconds)
        with ThreadPoolExecutor() as threads:
            scans = threads.submit(shop.measure, load)
            sample = shop.measure(gets)
        return replace(sample, errors=sample.errors + scans.result().errors)

    for name, rate in GETS_BESIDE_SCANS.items():
        gets = replace(_load(lab, GET), rate=rate)
        alone, beside = functools.partial(shop.measure, gets), functools.partial(beside_scans, gets)
        lab.take_turns(name, {ex.ALONE: alone, ex.BESIDE_FOUR_SCANS: beside})


def _tenfold(lab: ex.Lab, folder: Path, small: dict[str, Shop]) -> None:
    """The large tables have servers of their own, so that both sizes can take turns."""
    records = 10 * order_count(lab)
    with contextlib.ExitStack() as stack:
        large = _start(lab, stack, folder, [ex.HTTP, ex.POSTGRES], records)
        for workload in (QUERY, GET):
            load, turns = _load(lab, workload), {}
            of_large = replace(load, records=records)
            for name, shop in large.items():
                turns[name] = functools.partial(small[name].measure, load)
                turns[TENFOLD.format(name)] = functools.partial(shop.measure, of_large)
            lab.take_turns(BY_SIZE.format(workload), turns)


def slow_disk(lab: ex.Lab, _rows: set[str], folder: Path) -> None:
    """The gain from more callers shows how many reads are in flight, for queries and for gets."""
    disk = stator.SlowDisk(folder)
    records = lab.records if lab.is_quick else SLOW_DISK_ORDERS
    memory = f"--memory={stator.SMALL_MEMORY}"
    with stator.node(lab.program, folder / "stator", memory, variables=disk.variables) as node:
        node.client().fill(records, GET)

        def slowly(load: Load) -> Sample:
            with disk.enabled():
                return _measure(node.client(), load)

        gets = replace(lab.load(GET), records=records)
        ex.check_delay(lab, slowly, gets)
        for load in (replace(gets, workload=QUERY), gets):
            lab.compare_callers(ON_SLOW_DISK.format(load.workload), load, slowly)


EXPERIMENTS: dict[tuple[str, ...], ex.Experiment] = {
    (*GROUP, BESIDE_SCANS, LARGE): orders,
    (SLOW_DISK,): slow_disk,
}
