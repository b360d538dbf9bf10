"""Clusters in several Regions on this machine, for the tests and the demo of global tables."""

import asyncio
import contextlib
import itertools
import json
import os
import pathlib
import socket
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.client import BaseClient
from botocore.config import Config
from botocore.credentials import Credentials
from harness import HOST, Member, write_credentials

LISTENERS = ("api", "admin", "ops", "rpc", "replication")
T = TypeVar("T")
Key = tuple[str, str]


def until(condition: Callable[[], T], seconds: float = 90, explain: Callable[[], object] = str) -> T:
    """The first true value of `condition`."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {explain()}"
        time.sleep(0.05)
    return value


def unused_ports(first: int) -> Iterator[int]:
    for port in range(first, 65536):
        with socket.socket() as probe:
            try:
                probe.bind((HOST, port))
            except OSError:
                continue
        yield port


class Line:
    """A load balancer in front of a Region's replication ports, at the end of a line with a delay."""

    def __init__(self, targets: list[int], one_way_seconds: float) -> None:
        self.targets, self.delay = itertools.cycle(targets), one_way_seconds
        self.is_cut, self.carried_bytes = False, 0
        listener = socket.create_server((HOST, 0))
        self.address = f"{HOST}:{listener.getsockname()[1]}"
        self.closed = threading.Event()
        threading.Thread(target=lambda: asyncio.run(self.serve(listener)), daemon=True).start()

    async def serve(self, listener: socket.socket) -> None:
        server = await asyncio.start_server(self.connect, sock=listener, limit=1 << 20)
        while not self.closed.is_set():
            await asyncio.sleep(0.2)
        server.close()

    async def connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            answers, requests = await asyncio.open_connection(HOST, next(self.targets), limit=1 << 20)
            await asyncio.gather(self.carry(reader, requests), self.carry(answers, writer))

    async def carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def deliver(data: bytes) -> None:
            if not writer.is_closing():
                writer.write(data)

        with contextlib.closing(writer), contextlib.suppress(OSError):
            while (data := await reader.read(1 << 20)) and not self.is_cut:
                self.carried_bytes += len(data)
                asyncio.get_running_loop().call_later(self.delay, deliver, data)
            await asyncio.sleep(self.delay)


class Region:
    """A cluster of `storage-node serve`. Its access key and secret are `key`, or else its name."""

    def __init__(
        self, name: str, folder: pathlib.Path, ports: Iterator[int], nodes: int, delay: float, key: Key | None = None
    ) -> None:
        self.name, self.folder, self.key = name, folder, key or (name, name)
        folder.mkdir(parents=True)
        (folder / "backups").mkdir()
        write_credentials(folder, *self.key)
        self.ports = [{listener: next(ports) for listener in LISTENERS} for _ in range(nodes)]
        self.line = Line([own["replication"] for own in self.ports], delay)
        self.processes: dict[int, Member] = {}
        self.db = self.client()
        # A test may change these three before it starts a node.
        self.program = os.environ["STATOR_STORAGE_NODE"]
        self.environment: dict[str, str] = {}
        self.called_ports = [own["rpc"] for own in self.ports]

    def start(self, node: int) -> None:
        self.processes[node] = Member(
            self.folder,
            f"node-{node}",
            *(f"--region={self.name}", f"--rack=rack-{node}", f"--backup-store={(self.folder / 'backups').as_uri()}"),
            ports=self.ports[node],
            peers={f"node-{number}": f"{HOST}:{port}" for number, port in enumerate(self.called_ports)},
            program=self.program,
            appends=True,
            cwd=self.folder,
            env=os.environ | self.environment,
        ).spawn()

    def kill(self, node: int) -> None:
        self.processes.pop(node).kill()

    def close(self) -> None:
        for node in list(self.processes):
            self.kill(node)
        self.line.closed.set()

    def url(self, listener: str, node: int = 0) -> str:
        return f"http://{HOST}:{self.ports[node][listener]}"

    def is_ready(self) -> bool:
        return all(member.is_ready() for member in self.processes.values())

    def client(self, service: str = "dynamodb", node: int = 0, attempts: int = 10) -> BaseClient:
        key = {"aws_access_key_id": self.key[0], "aws_secret_access_key": self.key[1]}
        config = Config(retries={"total_max_attempts": attempts})
        return boto3.client(service, self.name, endpoint_url=self.url("api", node), config=config, **key)

    def signed(self, request: AWSRequest, service: str) -> dict[str, str]:
        SigV4Auth(Credentials(*self.key), service, self.name).add_auth(request)
        return dict(request.headers)

    def admin(self, path: str, body: object = None) -> dict[str, Any]:
        url, data = self.url("admin") + path, None if body is None else json.dumps(body).encode()
        request = AWSRequest("POST" if data else "GET", url, {"Content-Type": "application/json"}, data)
        try:
            with urllib.request.urlopen(
                urllib.request.Request(url, data, self.signed(request, "stator-admin")), timeout=30
            ) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as refusal:
            raise OSError(refusal.read().decode()) from None

    def identity(self) -> dict[str, str]:
        return self.admin("/v1/replication/identity", {}) | {"address": self.line.address}

    def link(self, table: str) -> dict[str, Any]:
        """The status of the first other Region. Empty while there is none, or no answer."""
        try:
            tables = self.admin("/v1/replication")["tables"]
        except OSError:
            return {}
        return next((link for held in tables if held["name"] == table for link in held["replicas"]), {})

    def create_table(self, name: str, **settings: object) -> None:
        definitions = [{"AttributeName": "pk", "AttributeType": "S"}]
        defaults = {"AttributeDefinitions": definitions, "BillingMode": "PAY_PER_REQUEST"}
        key = [{"AttributeName": "pk", "KeyType": "HASH"}]
        self.db.create_table(TableName=name, KeySchema=key, **defaults | settings)

    def replicate(self, table: str, other: "Region", seconds: float = 90) -> None:
        self.db.update_table(TableName=table, ReplicaUpdates=[{"Create": {"RegionName": other.name}}])
        await_active(table, [self, other], seconds)

    def put(self, table: str, key: str, value: str) -> None:
        self.db.put_item(TableName=table, Item={"pk": {"S": key}, "v": {"S": value}})

    def items(self, table: str, **options: object) -> dict[str, str]:
        pages = self.db.get_paginator("scan").paginate(TableName=table, **options or {"ConsistentRead": True})
        return {item["pk"]["S"]: item["v"]["S"] for page in pages for item in page["Items"]}


def await_active(table: str, regions: list[Region], seconds: float = 90) -> None:
    def links() -> list[dict[str, Any]]:
        return [region.link(table) for region in regions]

    until(lambda: all(link.get("state") == "Active" for link in links()), seconds, links)


@contextlib.contextmanager
def paired(
    folder: pathlib.Path,
    ports: Iterator[int],
    nodes: int = 1,
    delay: float = 0.025,
    names: tuple[str, ...] = ("berlin-1", "paris-1"),
    key: Key | None = None,
    prepare: Callable[[Region], None] = lambda _: None,
) -> Iterator[list[Region]]:
    """Regions that trust each other. `delay` is that of one way, in seconds. `prepare` runs before a Region starts."""
    with contextlib.ExitStack() as stack:
        regions = [Region(name, folder / name, ports, nodes, delay, key) for name in names]
        for region in regions:
            stack.callback(region.close)
            prepare(region)
            for node in range(nodes):
                region.start(node)
        until(lambda: all(region.is_ready() for region in regions))
        for one, other in itertools.permutations(regions, 2):
            one.admin("/v1/peers", other.identity())
        yield regions


@contextlib.contextmanager
def cut(regions: list[Region]) -> Iterator[None]:
    """Nobody can call `regions`, so their changes do not leave. Their own calls still work."""
    for region in regions:
        region.line.is_cut = True
    yield
    for region in regions:
        region.line.is_cut = False
