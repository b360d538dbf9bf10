"""Runs storage nodes and caches as processes, for all Python suites.

Benchmarks and demos import it without pytest, so it uses only the standard library.
"""

import contextlib
import json
import os
import random
import socket
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from signal import SIGKILL
from typing import Any, TypeVar

HOST = "127.0.0.1"
START_SECONDS = 20
STOP_SECONDS = 20
# Below the ephemeral range, where an outgoing connection could take a port before its program starts.
PORTS = range(15000, 30000)
LISTENERS = ("api", "rpc", "admin", "ops")
P = TypeVar("P", bound="Program")
_reservations: list[socket.socket] = []


class Program:
    """A command that keeps its ports and files over restarts. `with` starts it, and checks that it stops cleanly.

    Each start empties `log`, unless `appends` is set. Without a log, the program inherits the output streams.
    `options` go to `subprocess.Popen`, so the program inherits the environment unless `env` is given.
    """

    def __init__(
        self, command: Sequence[str | Path], ops: int, log: Path | None, appends: bool = False, **options: Any
    ) -> None:
        self.command, self.ops, self.log, self.appends, self.options = command, ops, log, appends, options

    def spawn(self: P) -> P:
        """Starts a process without waiting, because a member of a cluster is not ready before its peers run."""
        with self.log.open("ab" if self.appends else "wb") if self.log else contextlib.nullcontext() as output:
            self.process = subprocess.Popen(self.command, stdout=output, stderr=output, **self.options)
        return self

    def start(self: P) -> P:
        """Starts a process and waits until it is ready. Kills it if that fails."""
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.spawn().kill)
            self.wait_until_ready()
            on_failure.pop_all()
        return self

    def is_ready(self) -> bool:
        """Whether the program can serve. Raises `RuntimeError` if the process has ended."""
        if self.process.poll() is not None:
            output = self.log.read_text(errors="replace") if self.log else ""
            raise RuntimeError(f"{self.command} ended with {self.process.returncode}\n{output}")
        with contextlib.suppress(OSError):
            return probe_readiness(self.ops)
        return False

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not self.is_ready():
            if time.monotonic() > deadline:
                raise RuntimeError(f"{self.command} is not ready")
            time.sleep(0.02)

    def signal(self, number: int) -> None:
        self.process.send_signal(number)

    def end(self, number: int) -> None:
        """Sends a signal and waits for the exit, whatever its code."""
        self.signal(number)
        self.process.wait()

    def kill(self) -> None:
        self.end(SIGKILL)

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(STOP_SECONDS) == 0, f"{self.command} did not drain cleanly"

    def __enter__(self: P) -> P:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    @contextlib.contextmanager
    def killed_at_exit(self: P, wait: bool = True) -> Iterator[P]:
        """Like `with`, but kills the process, which is quicker. Waits for readiness only if `wait` is set."""
        started = self.start() if wait else self.spawn()
        try:
            yield started
        finally:
            self.kill()


class Server(Program):
    """A program with one API port. `folder` has its log, and its data directory unless `data` is `None`."""

    def __init__(
        self,
        command: Sequence[str],
        folder: Path,
        data: str | None = "data",
        host: str = HOST,
        port: int | None = None,
        ops: int | None = None,
        **options: Any,
    ) -> None:
        self.name, self.port, ops = folder.name, port or free_ports(1)[0], ops or free_ports(1)[0]
        self.address, self.url = f"{HOST}:{self.port}", f"http://{HOST}:{self.port}"
        folder.mkdir(exist_ok=True)
        flags = [f"--listen={host}:{self.port}", f"--ops-listen={HOST}:{ops}"]
        flags += [f"--data-dir={folder / data}"] if data else []
        super().__init__([*command, *flags], ops, folder / "log", **options)


class DevNode(Server):
    """`storage-node dev`. With `data=None` it keeps its tables in memory."""

    def __init__(self, folder: Path, *flags: str, data: str | None = "data", **options: Any) -> None:
        command = [os.environ["STATOR_STORAGE_NODE"], "dev", *flags, *([] if data else ["--in-memory"])]
        super().__init__(command, folder, data, **options)


class DaxProxy(Server):
    """`dax-proxy` in the mode `dev`, `serve` or `sidecar`, in front of the URL `upstream`."""

    def __init__(self, mode: str, folder: Path, upstream: str, *flags: str, **options: Any) -> None:
        flag = "--cluster" if mode == "sidecar" else "--upstream"
        super().__init__([os.environ["STATOR_DAX_PROXY"], mode, f"{flag}={upstream}", *flags], folder, **options)


class Member(Program):
    """`storage-node serve`. `folder` has the file of `write_credentials`, and by default the data and the log.

    `ports` has a port for each listener. `peers` has the RPC address of each node, and by default only this one.
    """

    def __init__(
        self,
        folder: Path,
        name: str,
        *flags: str,
        ports: Mapping[str, int] | None = None,
        peers: Mapping[str, str] | None = None,
        tls: str | None = None,
        program: str | None = None,
        data: Path | None = None,
        log: Path | None = None,
        **options: Any,
    ) -> None:
        self.ports = ports or member_ports()
        self.url = f"http://{HOST}:{self.ports['api']}"
        peers = peers or {name: f"{HOST}:{self.ports['rpc']}"}
        command = [program or os.environ["STATOR_STORAGE_NODE"], "serve", f"--node-name={name}", *flags]
        command += [f"--data-dir={data or folder / name}", f"--credentials-file={folder / 'credentials.json'}"]
        command += ["--peers=" + ",".join(f"{peer}={address}" for peer, address in peers.items())]
        command += [f"--{listener}-listen={HOST}:{port}" for listener, port in self.ports.items()]
        command += [f"--tls-dir={tls}" if tls else "--insecure"]
        super().__init__(command, self.ports["ops"], log or folder / f"{name}.log", **options)


def write_credentials(folder: Path, access_key: str, secret_key: str) -> None:
    """Writes the credentials file of the members in `folder`, with one key of the principal `root`."""
    key = {"accessKeyId": access_key, "secretAccessKey": secret_key, "principal": "root"}
    (folder / "credentials.json").write_text(json.dumps({"credentials": [key]}))


def probe_readiness(ops: int) -> bool:
    """Whether the program with this ops port says that it is ready. Raises `OSError` if it does not answer."""
    try:
        with urllib.request.urlopen(f"http://{HOST}:{ops}/readyz", timeout=5) as answer:
            return answer.status == 200
    except urllib.error.HTTPError:
        return False


def free_ports(count: int) -> list[int]:
    """Ports that stay reserved until this process ends, so that suites can run side by side."""
    ports: list[int] = []
    while len(ports) < count:
        if reserve(port := random.choice(PORTS)):
            ports.append(port)
    return ports


def free_address() -> str:
    return f"{HOST}:{free_ports(1)[0]}"


def member_ports() -> dict[str, int]:
    return dict(zip(LISTENERS, free_ports(len(LISTENERS)), strict=True))


def reserve(port: int) -> bool:
    """Reserves a free TCP port by binding the UDP port with the same number."""
    reservation = socket.socket(type=socket.SOCK_DGRAM)
    try:
        reservation.bind((HOST, port))
        with socket.socket() as listener:
            listener.bind((HOST, port))
    except OSError:
        reservation.close()
        return False
    _reservations.append(reservation)
    return True


def files_in(folder: Path, pattern: str = "*") -> list[Path]:
    """Returns the files below `folder` whose paths end with `pattern`.

    Use it for the folders of a running program. `Path.rglob` raises if the program deletes a subfolder meanwhile.
    """
    files = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    return [file for file in files if file.match(pattern)]
