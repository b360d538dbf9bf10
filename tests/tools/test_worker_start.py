"""Workers that start before their databases."""

import contextlib
import pathlib
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator

import pytest
from cli_support import DEADLINE_SECONDS, Stator, eventually
from conftest import conformance
from harness import DevNode, free_ports
from trigger_support import STREAM

pytestmark = pytest.mark.extended


class Node(DevNode):
    def create_table(self) -> str:
        with self:
            return conformance.create_table(conformance.make_client(self.url), StreamSpecification=STREAM)


class Worker:
    def __init__(self, process: subprocess.Popen[str], ops: int, log: pathlib.Path) -> None:
        self.process, self.ops, self.log = process, ops, log

    def readiness(self) -> str:
        assert self.process.poll() is None, self.log.read_text()
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.ops}/readyz") as response:
                return response.read().decode()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError:
            return ""

    def check(self, words: str) -> None:
        """The first answer after its start begins with these words."""
        eventually(lambda: self.readiness() not in ("", "not ready: starting\n"))
        assert self.readiness().startswith(words)

    def wait_for(self, words: str) -> None:
        eventually(lambda: self.readiness().startswith(words))


@contextlib.contextmanager
def started(stator: Stator, log: pathlib.Path, *arguments: str) -> Iterator[Worker]:
    (ops,) = free_ports(1)
    with log.open("w") as file, stator.started(*arguments, f"--ops-listen=127.0.0.1:{ops}", stderr=file) as process:
        yield Worker(process, ops, log)


def test_a_trigger_waits_for_its_database_and_other_commands_do_not(tmp_path: pathlib.Path) -> None:
    node = Node(tmp_path / "node")
    stator, table = Stator("--endpoint", node.url), node.create_table()
    assert "does not answer" in stator("trigger", "list", code=1).err
    run = ("trigger", "run", "audit", f"--table={table}", f"--url={node.url}")
    waiting = f"waiting for the database: {node.url} does not answer"
    with started(stator, tmp_path / "first.log", *run) as worker:
        worker.check(f"not ready: {waiting}")
        worker.process.terminate()
        assert worker.process.wait(DEADLINE_SECONDS) == 0
        assert waiting in worker.log.read_text()
    with started(stator, tmp_path / "second.log", *run) as worker:
        worker.check(f"not ready: {waiting}")
        with node:
            worker.wait_for("ready")


def test_a_migration_that_stays_waits_for_both_databases_until_it_is_done(tmp_path: pathlib.Path) -> None:
    source, target = Node(tmp_path / "source"), Node(tmp_path / "target")
    key = {"STATOR_SOURCE_ACCESS_KEY_ID": "a", "STATOR_SOURCE_SECRET_ACCESS_KEY": "b"}
    stator, log = Stator("--endpoint", target.url, **key), tmp_path / "worker.log"
    run = ["migrate", "run", "move", "--stay", "--finish", f"--source-table={source.create_table()}"]
    run += [f"--source-endpoint={source.url}", f"--source-region={conformance.REGION}"]
    with contextlib.ExitStack() as stack:
        with started(stator, log, *run) as worker:
            worker.check(f"not ready: waiting for the target: {target.url} does not answer")
            stack.enter_context(target)
            worker.wait_for(f"not ready: waiting for the source: {source.url} does not answer")
            with source:
                worker.wait_for("ready")
                eventually(lambda: '"Done"' in stator("migrate", "status", "move", "-o", "json", code=None).out)
        with started(stator, log, *run) as worker:
            worker.check("ready")
