"""Tests the runner with stand-ins for checks, and the list of checks. .ci/lint.sh runs this."""

import os
import re
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import install
from checks import CHECKS, CI
from cluster.processes import ROOT

HERE = Path(__file__).resolve().parent
COMMANDS = " ".join(check.command for check in CHECKS)
NAMED_FILES = {
    ROOT / path for path in re.findall(r"(?:tests|packaging|benches|\.ci)/\S+", COMMANDS)
}
STARTED_BY_OTHERS = {
    "console/console_setup_test.js",
    "kubernetes/__main__.py",
    "once/caller.py",
    "tools/preset_test.js",
    "tools/services_test.py",
}
STAND_INS = """
import os, sys
from pathlib import Path
from runner import Build, Check, main
good = Build("build", 'echo built >>"$DIR/builds" && echo program >"$DIR/stator"', "stator")
checks = [
    Check("passes", "", "echo hello", 1, needs="bash"),
    Check("fails", "", "echo reason >&2; exit 3", 1),
    Check("lacks", "", "true", 1, needs="bash no-such-program"),
    Check("slow", "", "sleep 60", 0.005),
    Check("leaves", "", 'setsid sleep 60 & echo $! >"$DIR/pid"', 1),
    Check("hangs", "", 'setsid sleep 60 & echo $! >"$DIR/new" && mv "$DIR/new" "$DIR/pid"; wait', 1),
    Check("first", "", 'rm "$DIR/stator" && grep program "$STATOR"', 1, build=good),
    Check("second", "", 'grep program "$STATOR"', 1, build=good),
    Check("options", "", "printf '<%s>'", 1, "own", build=good),
    Check("isolated", "", '[ "${AWS_PROFILE-}$AWS_EC2_METADATA_DISABLED" = true ]', 1),
    Check("unbuilt", "", "true", 1, build=Build("broken", "false", "stator")),
]
sys.exit(main(checks, checks[:1], Path(os.environ["DIR"], "logs")))
"""


class List(unittest.TestCase):
    def test_each_script_belongs_to_a_check(self) -> None:
        scripts = {*HERE.glob("*/*.sh"), *HERE.glob("*/*_test.*")}
        for file in HERE.glob("*/*.py"):
            if "__main__" in file.read_text():
                scripts.add(file)
        unlisted = {str(file.relative_to(HERE)) for file in scripts - NAMED_FILES}
        self.assertEqual(unlisted, STARTED_BY_OTHERS, "add a check to tests/long/checks.py")

    def test_each_named_file_exists(self) -> None:
        self.assertEqual([file for file in NAMED_FILES if not file.exists()], [])

    def test_each_tool_can_be_installed(self) -> None:
        names = {name for check in CHECKS for name in check.installs.split()}
        self.assertEqual([name for name in names if not install.prerequisite(name)], [])

    def test_ci_calls_its_checks(self) -> None:
        call = " ".join(["tests/long/run --verbose", *(check.name for check in CI)])
        self.assertIn(f"{call}\n", (ROOT / ".ci/run").read_text())

    def test_names_are_unique(self) -> None:
        self.assertEqual(len({check.name for check in CHECKS}), len(CHECKS))


class Runner(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.dir = Path(folder.name)

    def start(self, *arguments: str, program: str = "") -> subprocess.Popen[str]:
        variables = {"DIR": str(self.dir), "CARGO_TARGET_DIR": str(self.dir), "STATOR": program}
        return subprocess.Popen(
            [sys.executable, "-Bc", STAND_INS, *arguments],
            cwd=HERE,
            env=os.environ | variables | {"AWS_PROFILE": "mine"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def expect(self, arguments: str, code: int, *lines: str, program: str = "") -> str:
        with self.start(*arguments.split(), program=program) as runner:
            output = runner.communicate()[0]
        self.assertEqual(runner.returncode, code, output)
        for line in lines:
            self.assertRegex(output, f"(?m)^{line}")
        return output

    def assert_child_has_ended(self) -> None:
        self.assertFalse(Path("/proc", (self.dir / "pid").read_text().strip()).exists())

    def test_selects_checks(self) -> None:
        self.expect("--short", 0, r"passes +passed +\d+:\d\d\nall +passed")
        self.expect("passes pases", 2, ".*unknown check pases")
        self.expect("--list", 0, "passes +short", "lacks .*missing: no-such-program$")

    def test_given_options_replace_those_of_the_check(self) -> None:
        self.expect("--verbose options", 0, "<own>options +passed")
        self.expect("options -- --short $a;", 0, r"<--short><\$a;>options +passed")
        self.expect("options --", 0, "<>options +passed")
        self.expect("options passes -- a", 2, ".*expected the name of one check")

    def test_the_help_of_a_check_builds_nothing(self) -> None:
        self.expect("options -- --help", 0, "<--help>")
        self.assertFalse((self.dir / "builds").exists())

    def test_a_check_gets_no_variable_of_aws(self) -> None:
        self.expect("isolated", 0)

    def test_continues_after_a_failure(self) -> None:
        self.expect("fails leaves", 1, "fails +FAILED .*code 3", "leaves +passed")
        self.assertEqual((self.dir / "logs/fails.log").read_text(), "reason\n")

    def test_only_a_check_that_has_run_passes(self) -> None:
        self.expect("lacks", 1, "lacks +NOT RUN .*needs no-such-program$")
        self.expect("slow", 1, "slow +TIMED OUT")
        self.expect("unbuilt", 1, "broken +FAILED", "unbuilt +NOT RUN")

    def test_builds_once(self) -> None:
        self.expect("first second", 0, "build +passed")
        self.expect("second", 0, program=str(self.dir / "logs/stator"))
        self.assertEqual((self.dir / "builds").read_text(), "built\n")

    def test_ends_the_processes_that_a_check_leaves(self) -> None:
        self.expect("leaves", 0)
        self.assert_child_has_ended()

    def test_ends_the_processes_when_it_is_stopped(self) -> None:
        with self.start("hangs") as runner:
            while not (self.dir / "pid").exists() and runner.poll() is None:
                time.sleep(0.05)
            runner.terminate()
        self.assertEqual(runner.returncode, 143)
        self.assert_child_has_ended()


if __name__ == "__main__":
    unittest.main()
