"""The rows. Each module has experiments, with their rows and targets."""

from . import (
    backups,
    building,
    catch_up,
    client,
    clone,
    console,
    eventual,
    growth,
    healing,
    large_node,
    library,
    local,
    moving,
    paired,
    parquet,
    rates,
    reset,
    resources,
    restarts,
    retries,
    scaling,
    sdks,
    secure,
    shop,
    shop_paired,
    soak,
    split,
    stalls,
    steady,
    triggers,
    vectors,
    zones,
)

_MODULES = (
    sdks,
    paired,
    shop,
    shop_paired,
    retries,
    steady,
    rates,
    scaling,
    stalls,
    client,
    growth,
    large_node,
    split,
    triggers,
    vectors,
    zones,
    secure,
    backups,
    parquet,
    moving,
    console,
    local,
    reset,
    library,
    eventual,
    building,
    restarts,
    catch_up,
    healing,
    resources,
    soak,
    clone,
)
EXPERIMENTS = [experiment for module in _MODULES for experiment in module.EXPERIMENTS]
ROWS = [row for experiment in EXPERIMENTS for row in experiment.rows]

_PAIRED = ["paired-embedded", "paired-cluster"]
_TWO_BUILDS = ["paired-http", "paired-files"]
_SPEED = ["put", "get", "cost", "followed", "get-eventual", "embedded", "one-writer", "query"]
_LIFECYCLE = ["clone", "start", "failover", "catch-up", "healing", "memory", "idle"]
GROUPS = {
    "shop": list(shop.GROUP),
    "paired": _PAIRED,
    "sdks": [row for it in sdks.EXPERIMENTS + shop.EXPERIMENTS for row in it.rows] + _PAIRED,
    "compare": [*_SPEED, "callers", "latency"],
    "puts": ["put", "callers", "cost", "followed", "growth", "embedded", "one-writer"],
    "lifecycle": _LIFECYCLE,
    # These take seconds with --quick, even on a debug build.
    "smoke": [*_SPEED, "soak", *_TWO_BUILDS, *_LIFECYCLE, "http", "engines"],
    "all": ROWS,
}
