"""What the tests of the targets of triggers share."""

import contextlib
import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cli_support import Stator, eventually
from conftest import conformance

Json = dict[str, Any]


class Table:
    """A new table with a stream."""

    def __init__(self, node: str, **settings: object) -> None:
        self.client = conformance.make_client(node)
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        self.name: str = conformance.create_table(self.client, StreamSpecification=stream, **settings)
        self.stator = Stator(f"--endpoint={node}")

    def put(self, key: str, version: int, **attributes: Json) -> None:
        item = {"pk": {"S": key}, "version": {"N": str(version)}, **attributes}
        self.client.put_item(TableName=self.name, Item=item)

    def delete(self, key: str) -> None:
        self.client.delete_item(TableName=self.name, Key={"pk": {"S": key}})

    @contextlib.contextmanager
    def trigger(self, folder: Path, target: Json, **settings: object) -> Iterator["Worker"]:
        """A worker of a new trigger, which reads the stream from its beginning."""
        folder.mkdir()
        config = {"TableName": self.name, "StartingPosition": "TRIM_HORIZON", "Target": target}
        (folder / "config.json").write_text(json.dumps({**config, "MaximumBatchingWindowInSeconds": 0, **settings}))
        name = f"{self.name}-{folder.name}"
        command = [*self.stator.command, "trigger", "run", name, f"--config={folder / 'config.json'}"]
        with started(command, folder / "log", self.stator.environment) as process:
            yield Worker(self, name, process)


class Worker:
    def __init__(self, table: Table, name: str, process: subprocess.Popen[bytes]) -> None:
        self.table, self.name, self.process = table, name, process

    def status(self) -> Json:
        """Empty until the worker has written it."""
        assert self.process.poll() is None, "the worker has ended"
        key = {"consumer": {"S": f"trigger/{self.name}"}, "entry": {"S": "status"}}
        with contextlib.suppress(self.table.client.exceptions.ResourceNotFoundException):
            if item := self.table.client.get_item(TableName="stator-consumers", Key=key).get("Item"):
                return dict(json.loads(item["json"]["S"]))
        return {}

    def count(self, outcome: str) -> int:
        return int(self.status().get("counts", {}).get(outcome, 0))

    def wait_for_delivery(self, records: int) -> None:
        eventually(lambda: self.count("delivered") >= records)

    def wait_for_error(self, text: str) -> None:
        eventually(lambda: text in (self.status().get("lastError") or {}).get("message", ""))


@contextlib.contextmanager
def started(
    command: list[str], log: Path, environment: dict[str, str] | None = None, port: int | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Waits until the program listens on `port`. Its log is printed, for the report of a failed test."""

    def listens() -> bool:
        assert process.poll() is None, f"{command[0]} has ended"
        with socket.socket() as attempt:
            return attempt.connect_ex(("127.0.0.1", port)) == 0

    with log.open("ab") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment)
    try:
        if port:
            eventually(listens)
        yield process
    finally:
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(timeout=20)
        process.kill()
        process.wait()
        print(log.read_text(errors="replace")[-5000:])


def secret(folder: Path, files: dict[str, str]) -> str:
    folder.mkdir()
    for name, text in files.items():
        (folder / name).write_text(text + "\n")
    return str(folder)
