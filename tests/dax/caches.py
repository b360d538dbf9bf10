"""Starts single cache nodes with flags of the test's choice."""

import pathlib
import time
import urllib.request
from collections.abc import Callable
from typing import Any

from harness import DaxProxy
from nodes import over_json

TIMEOUT_SECONDS = 60


class Cache(DaxProxy):
    """`dax-proxy dev`, and a client that does not retry. `with` waits for readiness, and kills the process."""

    def __init__(self, folder: pathlib.Path, upstream: str, *flags: str, name: str = "cache") -> None:
        super().__init__("dev", folder / name, upstream, *flags, data=None)
        self.client = over_json(self.url, attempts=1)

    def __exit__(self, *_: object) -> None:
        self.kill()

    def metric(self, name: str) -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.ops}/metrics", timeout=TIMEOUT_SECONDS) as answer:
            lines = answer.read().decode().splitlines()
        return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(f"stator_dax_{name} "))


def outcome(answer: dict[str, Any]) -> str:
    """Returns `hit`, `miss` or `bypass`."""
    return str(answer["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"])


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        assert time.monotonic() < deadline, what
        time.sleep(0.05)
