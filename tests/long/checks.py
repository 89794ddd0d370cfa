"""The list of the long checks."""

from dataclasses import dataclass

from cluster.processes import ROOT


@dataclass(frozen=True)
class Build:
    """A build of the program, which all checks that name it get through STATOR."""

    name: str
    command: str
    # Below cargo's target directory.
    file: str
    minutes: float = 120


@dataclass(frozen=True)
class Check:
    name: str
    about: str
    # For bash, in the root of the repository.
    command: str
    # The time limit. It includes the builds and installations of a first run.
    minutes: float
    # They follow the command, unless the caller gives others after `--`.
    options: str = ""
    build: Build | None = None
    # Names for install.py. The command finds them through PATH and NODE_PATH.
    installs: str = ""
    # What the machine must have, besides the installers: keys of PROBES, or names of programs.
    needs: str = ""


# This is the tests' program, so the upgrade compiles nothing again.
DEBUG = Build("build-debug", "cargo test --workspace --test main --no-run", "debug/stator")
RELEASE = Build("build-release", "cargo build --release --bin stator", "release/stator")

# Prerequisites that are more than a program, each with a command that succeeds if it is met.
PROBES = {
    "root": '[ "$(id -u)" = 0 ]',
    "python3-venv": "python3 -c 'import ensurepip'",
    "user-namespaces": "unshare --map-root-user --net true",
    "chromium": 'command -v "${CHROMIUM:-chromium}"',
    "aws-cli-2": 'command -v "${AWS:-micromamba}"',
    "golang-github-aws-aws-sdk-go-v2-dev": "ls /usr/share/gocode/src/github.com/aws/aws-sdk-go-v2",
    "rust-std-aarch64": (
        'ls "${RUST_STD:-$(rustc --print sysroot)}/lib/rustlib/aarch64-unknown-linux-gnu"'
    ),
    "rust-std-macos": (
        'ls "$("${RUST:+$RUST/bin/}rustc" --print sysroot)/lib/rustlib/aarch64-apple-darwin"'
    ),
}

LAST_RELEASE = "e42334dd"
RELEASES = {folder.name for folder in (ROOT / "tests/released").iterdir()}
OLDER_RELEASES = " ".join(sorted(RELEASES - {LAST_RELEASE}))

TEST = ".ci/must-run.sh cargo test --workspace"
NODES = f"{TEST} --profile sim --test nodes --"
# Tests build a program that can inject faults. It stays out of target/release, which users copy.
CHAOS = "cargo test --release --target-dir target/chaos --test chaos -- long"
ON_EACH_SERVER = "python3 tests/long/sdks/with_servers.py each"
ON_SIGNED_NODE = "python3 tests/long/sdks/with_servers.py signed"
NODE_TEST = "node --no-warnings --test-reporter=spec"
MOTO = "moto flask flask-cors"
NAMESPACES = "user-namespaces ip"
POWER = "root losetup mkfs.ext4 python3 strace"


def sdk(name: str, about: str, command: str, installs: str = "", needs: str = "") -> Check:
    return Check(name, about, command, 45, build=DEBUG, installs=installs, needs=needs)


def feature(name: str, about: str, installs: str, needs: str = "", tests: str = "") -> Check:
    command = f"python3 tests/long/features/{name}_test.py"
    return Check(name, about, command, 30, tests, build=DEBUG, installs=installs, needs=needs)


def chaos(name: str, about: str, mode: str = "", needs: str = "") -> Check:
    return Check(name, about, f"{CHAOS} {mode}", 120, "--minutes 10", needs=needs)


# .ci/run calls these.
CI = [
    Check(
        "shapes",
        "the shapes of requests match botocore's models; --write generates them",
        "python3 tests/long/sdks/shapes.py",
        minutes=15,
        installs="boto3",
    ),
    sdk("boto3", "boto3 uses a node", "python3 tests/long/sdks/boto3_test.py", installs="boto3"),
    sdk(
        "tls",
        "boto3 uses a secure cluster",
        "python3 tests/long/sdks/tls_test.py",
        installs="boto3",
    ),
    sdk(
        "no-waiting",
        "boto3 uses tables and indexes without waiting, on each kind of server",
        f"{ON_EACH_SERVER} python3 tests/long/sdks/no_waiting_test.py",
        installs="boto3",
    ),
    sdk(
        "no-waiting-js",
        "the SDK for JavaScript does the same",
        f"{ON_EACH_SERVER} {NODE_TEST} tests/long/sdks/no_waiting_test.js",
        installs="aws-sdk-js",
    ),
    sdk(
        "faults",
        "boto3 meets each fault of `stator local`, through the Python package",
        "PYTHONPATH=packaging/python python3 -B tests/long/sdks/faults_test.py",
        installs="boto3",
    ),
    sdk(
        "vectors-local",
        "boto3 uses vector indexes on `stator local`",
        "python3 tests/long/features/vectors_test.py Local",
        installs="boto3",
    ),
]

# Together, these must fit in 30 minutes on two cores, once their builds and tools exist.
SHORT = [
    Check(
        "compat",
        "the Rust interfaces of the last release have only the accepted breaks",
        "packaging/release/compat.sh",
        minutes=90,
        options=LAST_RELEASE,
    ),
    Check(
        "upgrade",
        "a cluster rolls from the last release under load, and back",
        "packaging/release/upgrade.sh",
        minutes=90,
        options=LAST_RELEASE,
    ),
    Check(
        "rolling",
        "all nodes are replaced while boto3 uses the cluster",
        "python3 tests/long/stress/rolling.py",
        minutes=20,
        build=DEBUG,
        installs="boto3",
    ),
    Check(
        "differential",
        "random requests get the same answers as from Dynoxide, dynalite and moto",
        "python3 tests/long/differential/run.py",
        minutes=45,
        # Another seed can find a further difference that no change has caused.
        options="--seed 764239",
        build=DEBUG,
        needs="python3-venv npm",
    ),
    Check(
        "three-hosts",
        "the commands of the manual's page on security work on three hosts",
        "tests/long/manual/three-hosts.sh",
        minutes=15,
        build=DEBUG,
        installs="awscli",
        needs=f"{NAMESPACES} openssl",
    ),
    Check(
        "kubernetes",
        "the Helm chart loses no write while a real API server disrupts it",
        "tests/long/kubernetes/run.sh",
        minutes=35,
        build=DEBUG,
        installs="boto3",
        needs="root ip curl openssl helm kubectl etcd "
        "kube-apiserver kube-controller-manager kube-scheduler",
    ),
]

SIMULATIONS = [
    Check(
        "simulator",
        "the simulator's seeds that CI leaves out",
        f"{TEST} --test simulator -- --ignored long_tier",
        minutes=90,
    ),
    Check(
        "scale",
        "the catalog plans for a thousand nodes",
        ".ci/must-run.sh cargo test --profile sim -p stator-catalog --lib "
        "-- --ignored a_thousand_nodes",
        minutes=120,
    ),
    Check("job-calls", "each call of the backup store fails once", f"{NODES} jobs calls", 180),
    Check("mixed", "whole nodes, with random features and faults", f"{NODES} mixed", 480, "0 2000"),
    Check(
        "mixed-planted", "these find each planted bug", f"{NODES} mixed mutations", 480, "0 2000"
    ),
    Check("job-steps", "the controller stops after each step", f"{NODES} steps", 180),
]

CLIENTS = [
    sdk(
        "sdk-cli",
        "the AWS CLI 2 uses a node; AWS=PROGRAM selects an installed one",
        f"{ON_SIGNED_NODE} python3 tests/long/sdks/cli_test.py",
        needs="aws-cli-2",
    ),
    sdk(
        "sdk-js",
        "the SDK for JavaScript uses a node",
        f"{ON_SIGNED_NODE} {NODE_TEST} tests/long/sdks/js_test.js",
        installs="aws-sdk-js-all",
    ),
    sdk(
        "sdk-rust",
        "the SDK for Rust uses a node",
        f"{ON_SIGNED_NODE} cargo test --locked --manifest-path tests/long/sdks/rust/Cargo.toml "
        "--target-dir target/sdk-rust",
    ),
    sdk(
        "once",
        "the calls of four SDKs take effect once, with a faulty proxy and faulty nodes",
        "python3 tests/long/once/check.py",
        installs="boto3 aws-sdk-js",
        needs="go golang-github-aws-aws-sdk-go-v2-dev",
    ),
    sdk(
        "electrodb",
        "ElectroDB uses a node",
        f"{ON_SIGNED_NODE} {NODE_TEST} tests/long/sdks/electrodb_test.js",
        installs="electrodb",
    ),
    sdk(
        "pynamodb",
        "PynamoDB uses a node",
        f"{ON_SIGNED_NODE} python3 tests/long/sdks/pynamodb_test.py",
        installs="pynamodb",
    ),
    Check(
        "tools",
        "pytest, Jest, Vitest and OpenTofu use `stator local`",
        "tests/long/tools/run.sh",
        minutes=30,
        build=DEBUG,
        installs="boto3 pytest js-runners",
        needs=f"{NAMESPACES} tofu",
    ),
    Check(
        "console",
        "the console works in Chromium; SCREENSHOTS=DIR saves pictures of it",
        "CHROMIUM=${CHROMIUM:-$(command -v chromium)} "
        f"{NODE_TEST} --test --test-concurrency 1 "
        "tests/long/console/console_test.js tests/long/console/console_forms_test.js",
        minutes=20,
        build=RELEASE,
        installs="playwright",
        needs="chromium",
    ),
]

FEATURES = [
    feature(
        "vectors",
        "vector indexes on three nodes, also during splits and crashes",
        installs="boto3",
        tests="ThreeNodes Failover",
    ),
    feature(
        "triggers",
        "Powertools and Kinesis get each change in order, during splits and crashes",
        installs=f"boto3 aws-lambda-powertools standardwebhooks {MOTO}",
    ),
    feature("copy", "`stator copy` is killed twice while boto3 writes", installs=f"boto3 {MOTO}"),
    feature(
        "backups",
        "boto3, the AWS CLI and OpenTofu use backups in a real S3 server",
        installs="boto3 rclone opentofu",
    ),
    feature(
        "parquet",
        "DuckDB, pyarrow, pandas, Polars and PySpark exchange Parquet with a cluster",
        installs="duckdb pandas polars pyarrow pyspark",
        needs="java",
    ),
]

STRESS = [
    Check(
        "splits",
        "a table splits and its cluster doubles while boto3 uses it",
        "python3 tests/long/stress/splits.py",
        minutes=45,
        build=DEBUG,
        installs="boto3",
    ),
    Check(
        "alarms",
        "a healthy cluster under full load raises no alarm",
        "python3 tests/long/stress/alarms.py",
        minutes=30,
        build=DEBUG,
    ),
    Check(
        "load-splits",
        "load splits a partition, unless it has one hot key",
        "python3 tests/long/stress/load_splits.py",
        minutes=15,
        build=RELEASE,
    ),
    chaos("chaos", "real processes under faults and load, with each answer checked"),
    chaos("chaos-bank", "transactions, also while coordinators crash", "--bank"),
    chaos("chaos-splits", "the bank in a table that grows and splits", "--splits"),
    chaos("chaos-regions", "regions under faults", "--regions"),
    chaos("chaos-serving", "each node serves within 30 s of a fault", "--serving", needs="root"),
    chaos("chaos-power", "power cuts of all nodes, on ext4", "--power", needs=POWER),
    chaos("chaos-no-syncs", "these expose missing syncs", "--power --without-syncs", needs=POWER),
    Check("chaos-limits", "the limits on tables, indexes and others", f"{CHAOS} --limits", 180),
    Check("chaos-soak", "the use of resources levels off", f"{CHAOS} --soak", 180, "--minutes 90"),
    Check("fuzz", "the fuzz targets find no error", "tests/long/stress/fuzz.sh", 180, needs="c++"),
    Check(
        "fuzz-planted",
        "each fuzz target finds its planted bug",
        "tests/long/stress/fuzz.sh --planted",
        minutes=180,
        needs="c++",
    ),
]

RELEASING = [
    Check(
        "compat-older",
        "as compat, for the older releases",
        "packaging/release/compat.sh",
        minutes=90,
        options=OLDER_RELEASES,
    ),
    Check(
        "upgrade-older",
        "a cluster of an older release upgrades by a restart of all nodes",
        "packaging/release/upgrade.sh",
        minutes=120,
        options=OLDER_RELEASES,
    ),
    Check(
        "programs",
        "the manual's Rust programs build from a git URL, and run",
        "python3 tests/long/manual/programs.py",
        minutes=45,
        build=DEBUG,
    ),
    Check("site", "the manual has no broken link", "tests/long/manual/site.sh", 5, needs="mdbook"),
    Check(
        "benchmarks",
        "each benchmark still runs",
        'benches/run --quick --debug --strict --old "$STATOR"',
        minutes=60,
        options="smoke",
        build=DEBUG,
        needs="etcd",
    ),
    Check(
        "code-size",
        "each crate's machine code is within its budget; --write updates the budgets",
        "python3 tests/long/builds/code_size.py",
        minutes=120,
        needs="size nm",
    ),
    Check(
        "packages",
        "each package installs and runs; this replaces target/packages",
        "packaging/release/package.sh && packaging/release/try-packages.sh",
        minutes=60,
        build=RELEASE,
        needs="python3-venv root ip npm dpkg-shlibdeps xz podman dnsmasq haproxy man "
        "prometheus systemctl",
    ),
    Check(
        "crates",
        "each public crate builds from its package",
        "packaging/release/crates.sh --allow-dirty",
        minutes=120,
    ),
    Check(
        "licenses", "the dependencies pass deny.toml", "cargo deny check", 15, needs="cargo-deny"
    ),
    Check(
        "oldest-rust",
        "the program compiles with the oldest Rust that Cargo.toml allows",
        "tests/long/builds/oldest-rust.sh",
        minutes=30,
        needs="micromamba",
    ),
    Check(
        "aarch64",
        "the tests of `stator local` pass on an emulated Arm processor",
        "tests/long/builds/aarch64.sh",
        minutes=120,
        needs="user-namespaces aarch64-linux-gnu-gcc qemu-aarch64 rust-std-aarch64",
    ),
    Check(
        "macos",
        "the program links for macOS on Apple silicon",
        "tests/long/builds/macos.sh",
        minutes=120,
        installs="ziglang cargo-zigbuild",
        needs="file rust-std-macos",
    ),
]

CHECKS = [*CI, *SHORT, *CLIENTS, *FEATURES, *RELEASING, *SIMULATIONS, *STRESS]
