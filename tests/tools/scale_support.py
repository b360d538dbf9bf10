"""Clusters, imports and a light load generator, for the tests and benchmarks of large tables and clusters."""

import base64
import contextlib
import hashlib
import hmac
import itertools
import json
import os
import pathlib
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from harness import files_in
from regions import HOST, Region, until

BUCKET = "files"
KEY = {
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
}
Request = tuple[str, dict[str, Any]]


@contextlib.contextmanager
def cluster(
    folder: pathlib.Path, ports: Iterator[int], nodes: int, spare: int = 0, **environment: str
) -> Iterator[Region]:
    """Starts `nodes` nodes. `join_spares` starts the `spare` ones."""
    with contextlib.closing(Region("us-east-1", folder, ports, nodes + spare, 0)) as region:
        region.environment, region.called_ports = environment, region.called_ports[:nodes]
        (folder / "backups" / BUCKET).mkdir()
        for node in range(nodes):
            region.start(node)
        until(region.is_ready)
        yield region


def join_spares(region: Region) -> None:
    region.called_ports = [own["rpc"] for own in region.ports]
    for node in range(len(region.processes), len(region.ports)):
        region.start(node)


def key_of(number: int) -> str:
    return f"item-{number:012}"


def random_text(length: int) -> str:
    return base64.b64encode(os.urandom(length * 3 // 4 + 3)).decode()[:length]


def value_length(item_bytes: int) -> int:
    return item_bytes - len("pk" + key_of(0) + "v")


def write_files(region: Region, name: str, items: int, item_bytes: int, per_file: int) -> pathlib.Path:
    """Writes CSV files for `start_import`, and returns their folder."""
    folder, length = region.folder / "backups" / BUCKET / name, value_length(item_bytes)
    folder.mkdir()
    for first in range(0, items, per_file):
        count = min(per_file, items - first)
        values = random_text(count * length)
        rows = [f"{key_of(first + at)},{values[at * length : (at + 1) * length]}\n" for at in range(count)]
        (folder / f"{first:012}.csv").write_text("pk,v\n" + "".join(rows))
    return folder


def start_import(region: Region, files: str, table: str) -> str:
    """Returns the import's ARN."""
    until(lambda: region.admin("/v1/cluster").get("backupStore", {"problem": "none yet"}).get("problem") is None)
    begun = region.db.import_table(
        S3BucketSource={"S3Bucket": BUCKET, "S3KeyPrefix": f"{files}/"},
        InputFormat="CSV",
        TableCreationParameters={"TableName": table, "BillingMode": "PAY_PER_REQUEST", **KEY},
    )
    return str(begun["ImportTableDescription"]["ImportArn"])


def slowly(condition: Callable[[], object], seconds: float, pause_max: float = 5) -> None:
    """As `until`, with so few requests that a node does not throttle its background work for them."""
    began = time.monotonic()
    while not condition():
        assert time.monotonic() - began < seconds, f"not within {seconds} s"
        time.sleep(min(pause_max, 0.1 + (time.monotonic() - began) / 20))


def finish_import(region: Region, arn: str, seconds: float = 120) -> int:
    """Returns the number of imported rows."""

    def described() -> dict[str, Any]:
        return dict(region.db.describe_import(ImportArn=arn)["ImportTableDescription"])

    slowly(lambda: described()["ImportStatus"] != "IN_PROGRESS", seconds)
    assert described()["ImportStatus"] == "COMPLETED", described()
    return int(described()["ImportedItemCount"])


def back_up(region: Region, table: str, seconds: float = 120) -> str:
    """Returns the ARN of the complete backup."""
    arn = str(region.db.create_backup(TableName=table, BackupName="all")["BackupDetails"]["BackupArn"])

    def status() -> object:
        return region.db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"]

    slowly(lambda: status() == "AVAILABLE", seconds)
    return arn


def folder_bytes(folder: pathlib.Path) -> int:
    total = 0
    for path in files_in(folder):
        # The engine removes files meanwhile.
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def processor_seconds(region: Region) -> list[float]:
    """Of each node."""
    stats = (pathlib.Path(f"/proc/{member.process.pid}/stat").read_text() for member in region.processes.values())
    return [sum(map(int, stat.rsplit(")", 1)[1].split()[11:13])) / os.sysconf("SC_CLK_TCK") for stat in stats]


class Load:
    """Sends signed requests over several connections in turn. boto3 would take more processor time than the nodes."""

    def __init__(self, region: Region, nodes: Sequence[int]) -> None:
        self.region, self.nodes = region, nodes
        self.sent, self.failed = 0, 0

    def signed(self, operation: str, members: dict[str, Any]) -> bytes:
        body, now = json.dumps(members), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope, names = f"{now[:8]}/{self.region.name}/dynamodb/aws4_request", "host;x-amz-date;x-amz-target"
        headers = f"host:{HOST}\nx-amz-date:{now}\nx-amz-target:DynamoDB_20120810.{operation}\n"
        canonical = f"POST\n/\n\n{headers}\n{names}\n{hashlib.sha256(body.encode()).hexdigest()}"
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
        key = f"AWS4{self.region.key[1]}".encode()
        for part in [*scope.split("/"), text]:
            key = hmac.digest(key, part.encode(), "sha256")
        credential = f"Credential={self.region.key[0]}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
        headers += f"authorization:AWS4-HMAC-SHA256 {credential}\n"
        headers += f"content-type:application/x-amz-json-1.0\ncontent-length:{len(body)}\n"
        return (f"POST / HTTP/1.1\n{headers}\n".replace("\n", "\r\n") + body).encode()

    def run(self, request: Callable[[], Request], rate: float, goes_on: Callable[[], bool]) -> None:
        """Sends `rate` requests a second, unless the nodes are slower. Each connection has one in flight."""
        with contextlib.ExitStack() as stack:
            addresses = [(HOST, self.region.ports[node]["api"]) for node in self.nodes]
            sockets = [stack.enter_context(socket.create_connection(address, 30)) for address in addresses]
            readers = [stack.enter_context(own.makefile("rb")) for own in sockets]
            began = time.monotonic()
            for number, (own, reader) in enumerate(itertools.cycle(zip(sockets, readers, strict=True))):
                if number >= len(sockets):
                    head = b"".join(list[bytes](itertools.takewhile(bytes.strip, reader)))
                    body = reader.read(int(head.split(b"content-length:")[1].split()[0]))
                    if not head.startswith(b"HTTP/1.1 200"):
                        self.failed += 1
                        print(time.strftime("%T", time.gmtime()), body.decode())
                if not goes_on():
                    return
                if (early := began + number / rate - time.monotonic()) > 0:
                    time.sleep(early)
                own.sendall(self.signed(*request()))
                self.sent += 1
