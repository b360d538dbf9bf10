"""Real storage nodes whose lines, clocks and addresses a test controls."""

import contextlib
import glob
import json
import os
import pathlib
import shutil
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import botocore.exceptions
from cli_support import Stator
from conftest import conformance
from harness import Member, free_ports, member_ports, probe_readiness, write_credentials
from relay import HOST, Line, Relays

T = TypeVar("T")
DEADLINE_SECONDS = 180


def eventually(condition: Callable[[], T]) -> T:
    """The first true value of `condition`. A request that fails counts as false."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while True:
        try:
            if value := condition():
                return value
            last: object = value
        except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError, OSError) as error:
            last = error
        assert time.monotonic() < deadline, f"the condition has not come true: {last}"
        time.sleep(0.2)


def set_clock(folder: pathlib.Path, ahead_seconds: int) -> None:
    """Sets the clock of the processes that run with `faked_clock(folder)`. They follow within a second."""
    fresh = folder / "faketime.new"
    fresh.write_text(f"{ahead_seconds:+d}\n")
    fresh.rename(folder / "faketime")


def faked_clock(folder: pathlib.Path) -> dict[str, str]:
    """The environment of a process whose wall clock a test controls."""
    (library,) = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    environment = {"LD_PRELOAD": library, "FAKETIME_TIMESTAMP_FILE": str(folder / "faketime")}
    return environment | {"FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}


class Machine:
    """A volume, the ports of its process, and its clock."""

    def __init__(self, world: "World", name: str, folder: pathlib.Path) -> None:
        self.world, self.name, self.folder = world, name, folder
        self.volume = folder / "volume"
        self.ports = member_ports()
        self.api, self.rpc, self.admin, self.ops = self.ports.values()
        self.member: Member | None = None
        self.client = conformance.make_client(f"http://{HOST}:{self.api}", read_timeout=15)
        self.stator = Stator(
            f"--endpoint=http://{HOST}:{self.api}",
            f"--admin=http://{HOST}:{self.admin}",
        )
        folder.mkdir()
        self.set_clock(0)

    @property
    def address(self) -> str:
        return f"{HOST}:{self.rpc}"

    def set_clock(self, ahead_seconds: int) -> None:
        set_clock(self.folder, ahead_seconds)

    def start(self, peers: dict[str, str], *flags: str, fakes_time: bool = False, program: str = "") -> None:
        self.member = Member(
            self.world.folder,
            self.name,
            *("--groups=3", f"--rack={self.name}", *flags),
            ports=self.ports,
            peers=peers,
            program=program,
            data=self.volume,
            log=self.folder / "log",
            appends=True,
            env=os.environ | (faked_clock(self.folder) if fakes_time else {}),
        ).spawn()

    def kill(self) -> None:
        if self.member is not None:
            self.member.kill()

    def is_ready(self) -> bool:
        return probe_readiness(self.ops)

    def status(self) -> Any:
        """The status of the cluster; `{}` if the node does not answer."""
        return json.loads(self.stator("status", "-o", "json", code=None).out or "{}").get("cluster", {})

    def findings(self) -> str:
        """What the status finds wrong, with the remedies. Notes are left out."""
        findings = self.status().get("findings", [{"severity": "error", "what": "no answer", "remedy": ""}])
        return "\n".join(f"{it['what']}: {it['remedy']}" for it in findings if it["severity"] != "note")

    def is_whole(self) -> bool:
        status = self.status()
        return bool(status.get("clusterId")) and status["underReplicatedGroups"] == 0

    def put(self, table: str, keys: range, size: int = 1) -> bool:
        for key in keys:
            self.client.put_item(TableName=table, Item={"pk": {"S": str(key)}, "v": {"B": os.urandom(size)}})
        return True

    def count(self, table: str) -> int:
        pages = self.client.get_paginator("scan").paginate(TableName=table, ConsistentRead=True, Select="COUNT")
        return sum(page["Count"] for page in pages)


class World:
    """All machines of a test."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.machines: list[Machine] = []
        self.relays = Relays()
        write_credentials(folder, conformance.ACCESS_KEY, conformance.SECRET_KEY)

    def machine(self, name: str, copy_of: Machine | None = None) -> Machine:
        machine = Machine(self, name, self.folder / f"{len(self.machines)}-{name}")
        if copy_of is not None:
            shutil.copytree(copy_of.volume, machine.volume)
        self.machines.append(machine)
        return machine

    def three(self) -> list[Machine]:
        return [self.machine(f"n{number}") for number in (1, 2, 3)]

    def relayed(self, nodes: list[Machine], line: Line, of: list[Machine]) -> list[dict[str, str]]:
        """The peers of each node. Calls from and to the machines `of` pass `line`."""
        peers = [peers_of(nodes) for _ in nodes]
        for caller, its_peers in zip(nodes, peers, strict=True):
            for other in nodes:
                if other is not caller and (caller in of or other in of):
                    (port,) = free_ports(1)
                    self.relays.add(port, other.rpc, line)
                    its_peers[other.name] = f"{HOST}:{port}"
        return peers


def peers_of(machines: list[Machine]) -> dict[str, str]:
    return {machine.name: machine.address for machine in machines}


def new_table(machines: list[Machine]) -> str:
    """Waits until the cluster is whole, and makes a table with 20 items."""
    eventually(lambda: all(machine.is_ready() for machine in machines) and machines[0].is_whole())
    table: str = conformance.create_table(machines[0].client)
    eventually(lambda: machines[0].put(table, range(20)))
    return table


@contextlib.contextmanager
def world_in(folder: pathlib.Path) -> Iterator[World]:
    world = World(folder)
    try:
        yield world
    finally:
        for machine in world.machines:
            machine.kill()
        world.relays.close()
