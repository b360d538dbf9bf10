"""The archive and the Debian package, installed into an empty system, serve boto3.

No systemd runs here. So `Service` starts a unit's command as its user and with its environment. It changes only the
root of paths and the numbers of ports. systemd-analyze checks the rest of the unit.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import socket
import stat
import subprocess
import tempfile

import boto3
import pytest
from botocore.exceptions import ClientError
from conftest import conformance
from harness import Program, free_ports

UNITS = ["stator-storage-node.service", "stator-dax-proxy.service"]
ITEM = {"pk": {"S": "installed"}}

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(os.geteuid() != 0, reason="an installation creates a user, which needs root"),
]


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, **options)
    print(done.stderr, end="")
    done.check_returncode()
    return done.stdout


def package(out, *flags, **options):
    run(os.environ["STATOR_XTASK"], "package", "--no-build", "--out", out, *flags, **options)


def one(folder, pattern):
    [file] = folder.glob(pattern)
    return file


def assignments(file):
    return [line.split("=", 1) for line in file.read_text().splitlines() if "=" in line and not line.startswith("#")]


class Service(Program):
    def __init__(self, root, unit, ports):
        lines = assignments(one(root, f"usr/**/systemd/system/{unit}"))
        settings = dict(lines)
        environment = {}
        for file in [value for name, value in lines if name == "EnvironmentFile"]:
            for name, value in assignments(root / file[1:]):
                value = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: ports[port[0]], value)
                environment[name] = f"{root}{value}" if value.startswith("/") else value
        account = re.search(rf"^{settings['User']}:[^:]*:(\d+):(\d+):", (root / "etc/passwd").read_text(), re.MULTILINE)
        user, group = map(int, account.groups())
        state = root / "var/lib" / settings["StateDirectory"]
        run("install", "-d", "-o", str(user), "-g", str(group), "-m", settings["StateDirectoryMode"], state)
        program, *arguments = settings["ExecStart"].split()
        super().__init__(
            [root / program[1:], *arguments],
            ops=int(environment["STATOR_OPS_LISTEN"].rpartition(":")[2]),
            log=None,
            env=environment,
            cwd=root,
            user=user,
            group=group,
            extra_groups=[],
            umask=int(settings["UMask"], 8),
        )

    def listens_on(self):
        """The hosts, as /proc writes them."""
        process = pathlib.Path(f"/proc/{self.process.pid}")
        opened = set()
        for descriptor in (process / "fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                opened.add(os.readlink(descriptor))
        rows = [row.split() for table in process.glob("net/tcp*") for row in table.read_text().splitlines()]
        return {row[1].partition(":")[0] for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in opened}


@contextlib.contextmanager
def serving(root):
    """Runs both services, and yields a client of the cache that has the installed key."""
    usual = ["7000", "7001", "8000", "8111", "8112", "9090", "9091", "9111"]
    ports = dict(zip(usual, map(str, free_ports(len(usual))), strict=True))
    key = {name.lower(): value for name, value in assignments(root / "etc/stator/key.env")}
    with contextlib.ExitStack() as running:
        for unit in UNITS:
            service = running.enter_context(Service(root, unit, ports))
            assert service.listens_on() == {"0100007F"}, "not only on 127.0.0.1"
        for port in ("7000", "8112"):
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(("127.0.0.1", int(ports[port])), timeout=30).close()
        for port in ("8000", "8111"):
            with pytest.raises(ClientError, match="UnrecognizedClientException"):
                conformance.make_client(f"http://127.0.0.1:{ports[port]}").list_tables()
        yield boto3.client("dynamodb", "us-east-1", endpoint_url=f"http://127.0.0.1:{ports['8111']}", **key)


def write_item(root):
    with serving(root) as client:
        table = conformance.create_table(client)
        client.put_item(TableName=table, Item=ITEM)
        assert client.get_item(TableName=table, Key=ITEM)["Item"] == ITEM
    return table


def check_installation(root):
    modes = {file.name: stat.S_IMODE(file.stat().st_mode) for file in (root / "etc/stator").iterdir()}
    assert modes == {"storage-node.env": 0o644, "dax-proxy.env": 0o644, "key.env": 0o600, "credentials.json": 0o640}
    for unit in UNITS:
        file = one(root, f"usr/**/systemd/system/{unit}")
        verify = ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", f"--root={root}", file]
        said = subprocess.run(verify, capture_output=True, text=True, timeout=60)
        assert (said.returncode, said.stderr) == (0, "")
        # systemd's exposure goes from 0 to 100; a unit without a sandbox has more than 90.
        run("systemd-analyze", "security", "--offline=true", "--threshold=25", file)


@pytest.fixture(scope="module")
def out(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    package(folder, "--profile", "dev", "--only", "archive,deb")
    yield folder
    shutil.rmtree(folder)


@pytest.fixture
def root():
    """An empty system. It is not below pytest's folder, which the services' user could not enter."""
    with tempfile.TemporaryDirectory(prefix="stator-root-") as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        run(
            "install", "-d", *(folder / path for path in ("etc", "usr/local", "var/lib/dpkg", "usr/lib/systemd/system"))
        )
        for file in ("passwd", "group"):
            (folder / "etc" / file).touch()
        (folder / "usr/lib/systemd/system/sysinit.target").write_text("[Unit]\n")
        yield folder


def test_the_archive_serves_and_a_second_set_up_changes_nothing(out, root):
    unpack = ["tar", "--extract", "--file", one(out, "*.tar"), "--strip-components=1", "--no-overwrite-dir"]
    run(*unpack, "--directory", root / "usr/local")
    set_up = [root / "usr/local/lib/stator/set-up", root]
    assert "systemctl enable" in run(*set_up)
    check_installation(root)
    write_item(root)

    (root / "etc/stator/dax-proxy.env").write_text("# edited\n")
    before = {file: file.read_bytes() for file in (root / "etc").rglob("*") if file.is_file()}
    assert run(*set_up) == ""
    assert before == {file: file.read_bytes() for file in (root / "etc").rglob("*") if file.is_file()}


def test_the_debian_package_serves_and_its_tables_outlive_a_purge(out, root):
    # The empty system has no libc6 and no shell; the programs and scripts use those of this machine.
    dpkg = ["dpkg", f"--root={root}", f"--log={root}/dpkg.log", "--force-script-chrootless,depends,unsafe-io"]
    install = [*dpkg, "--install", one(out, "*.deb")]
    settings, credentials = root / "etc/stator/storage-node.env", root / "etc/stator/credentials.json"
    run(*install)
    check_installation(root)
    for page in ("storage-node-serve", "kubectl-stator"):
        assert "SYNOPSIS" in run("man", f"--manpath={root}/usr/share/man", page)
    table = write_item(root)

    edited, first_key = settings.read_text() + "# edited\n", json.loads(credentials.read_text())
    settings.write_text(edited)
    run(*dpkg, "--remove", "stator")
    assert not (root / "usr/bin/storage-node").exists()
    assert (settings.read_text(), json.loads(credentials.read_text())) == (edited, first_key)
    assert "stays in /var/lib/stator" in run(*dpkg, "--purge", "stator")
    assert not (root / "etc/stator").exists()

    run(*install)
    assert json.loads(credentials.read_text()) != first_key
    with serving(root) as client:
        assert client.get_item(TableName=table, Key=ITEM)["Item"] == ITEM
