"""`cargo xtask bench migration`: the copy of a migration beside `stator import` of the same items, into the same node.

The source is a second node on this machine, so its scan takes processor time that the import does not need.
"""

import argparse
import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

from harness import DevNode
from regions import until, unused_ports

ENVIRONMENT = {"AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local"}


@contextlib.contextmanager
def node(folder: pathlib.Path, ports: Iterator[int]) -> Iterator[str]:
    with DevNode(folder, port=next(ports), ops=next(ports)).killed_at_exit(wait=False) as running:
        until(running.is_ready)
        yield running.url


def command(endpoint: str, *arguments: str) -> list[str]:
    return [os.environ["STATOR_CLI"], "--endpoint", endpoint, *arguments]


def seconds_of(endpoint: str, *arguments: str) -> float:
    began = time.monotonic()
    subprocess.run(command(endpoint, *arguments), env=ENVIRONMENT, check=True, capture_output=True)
    return time.monotonic() - began


def seconds_of_copy(source: str, target: str, table: str) -> float:
    """From the start of the process to the start of the replay."""
    flags = ["--source-table=items", f"--source-endpoint={source}", "--source-region=us-east-1", f"--table={table}"]
    run = command(target, "migrate", "run", table, *flags, "--enable-stream", "--read-units=1000000")
    began, said = time.monotonic(), ""
    with subprocess.Popen(run, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as process:
        try:
            for line in process.stderr or ():
                if line.startswith(("Replaying", "ReadyToSwitch")):
                    return time.monotonic() - began
                said += line
        finally:
            process.terminate()
    raise RuntimeError(said)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for flag in ("--rounds", "--items"):
        parser.add_argument(flag, type=int, required=True)
    options, ports = parser.parse_args(), unused_ports(31000)
    items = options.items // 10
    with tempfile.TemporaryDirectory() as name, node(pathlib.Path(name, "source"), ports) as source:
        file = pathlib.Path(name, "items.json")
        with file.open("w") as lines:
            for number in range(items):
                item = {"id": {"S": f"{number:010}"}, "value": {"S": os.urandom(42).hex()}}
                print(json.dumps({"Item": item}), file=lines)
        seconds_of(source, "create-table", "items", "id")
        seconds_of(source, "import", "items", str(file))
        seconds: dict[str, list[float]] = {"import": [], "copy": []}
        # Each measurement has a new node, so that none pays for the compactions of another.
        for number in range(options.rounds):
            with node(pathlib.Path(name, f"import-{number}"), ports) as target:
                seconds_of(target, "create-table", "items", "id")
                seconds["import"].append(seconds_of(target, "import", "items", str(file)))
            with node(pathlib.Path(name, f"copy-{number}"), ports) as target:
                seconds["copy"].append(seconds_of_copy(source, target, "items"))
    for way, times in seconds.items():
        rates = [items / taken for taken in times]
        spread = f"{min(rates):.0f} to {max(rates):.0f}"
        print(f"{way} of {items} items of 100 bytes: {statistics.median(rates):.0f} items/s ({spread})")


if __name__ == "__main__":
    main()
