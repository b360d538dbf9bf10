"""`storage-node configure` and its install script. `test_tutorials.py` runs a cluster with their files."""

import os
import pathlib
import shlex
import stat

import machines
import pytest
from cli_support import Stator

pytestmark = pytest.mark.extended

NODES = "a=127.0.0.11 b=::1@zone-b c=c.invalid"


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def configure(line: str, code: int | None = 0, **variables: str) -> str:
    done = Stator("configure", program=os.environ["STATOR_STORAGE_NODE"], **variables)(*shlex.split(line), code=code)
    return done.out + done.err


def install(node: str, *arguments: str, code: int = 0) -> str:
    root = str(pathlib.Path("machine").absolute())
    return Stator(f"{node}/install", program="sh", DESTDIR=root)(*arguments, code=code).err


def contents(folder: str | pathlib.Path) -> dict[str, str]:
    files = pathlib.Path(folder).rglob("*")
    return {str(file.relative_to(folder)): file.read_text() for file in files if file.is_file()}


def settings(node: str) -> dict[str, str]:
    lines = shlex.split(contents(f"cluster/nodes/{node}")["storage-node.env"])
    return dict(line.removeprefix("STATOR_").split("=", 1) for line in lines)


def test_flags_of_serve_reach_every_node_and_one_that_is_added() -> None:
    pathlib.Path("key").mkdir()
    pathlib.Path("key/AWS_ACCESS_KEY_ID").write_text("id")
    flags = "--read-leases --backup-store file:///mnt/b --backup-secret key --backup-schedule '0 2 * * *'"
    configure(f"new cluster {NODES} -- {flags}", STATOR_REGION="elsewhere", STATOR_INSECURE="true")
    before = contents("cluster")
    configure("add-node cluster d=127.0.0.14@zone-b")
    assert before.items() < contents("cluster").items()
    shared = {"REGION": "us-east-1", "READ_LEASES": "true", "BACKUP_SCHEDULE": "0 2 * * *"}
    for node, rack, host in [("b", "zone-b", "[::1]"), ("c", "c", "0.0.0.0"), ("d", "zone-b", "127.0.0.14")]:
        assert settings(node).items() > (shared | {"RACK": rack, "RPC_LISTEN": f"{host}:7000"}).items()
        files = contents(f"cluster/nodes/{node}")
        assert files["backup-secret/AWS_ACCESS_KEY_ID"] == "id"
        assert before["ca.key"] not in files.values()
    assert settings("d")["PEERS"] == "a=127.0.0.11:7000,b=[::1]:7000,c=c.invalid:7000,d=127.0.0.14:7000"
    assert not [path for path in pathlib.Path("cluster").rglob("*") if path.stat().st_mode & 0o077]


def test_a_node_without_a_rack_beside_named_racks_gets_a_warning() -> None:
    assert "Warning" not in configure("new plain a=127.0.0.11 b=127.0.0.12 c=127.0.0.13")
    assert "Warning" not in configure("add-node plain d=127.0.0.14")
    assert "b is in the rack zone-b, but a names no rack" in configure(f"new mixed {NODES}")
    assert "Warning" not in configure("new cluster a=127.0.0.11@x b=127.0.0.12@y c=127.0.0.13@z")
    assert "Warning" not in configure("add-node cluster d=127.0.0.14@x")
    said = configure("add-node cluster e=127.0.0.15")
    assert "delete cluster/nodes/e, and repeat the command with e=127.0.0.15@RACK" in said


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (f"new cluster {NODES}", "cluster already exists"),
        ("new other a=127.0.0.11 b=127.0.0.12", "at least three"),
        (f"new other {NODES} d=127.0.0.11", "conflicts with a="),
        (f"new other {NODES} ..=127.0.0.14", "begins with a letter"),
        (f"new other {NODES} d=127.0.0.14:7000", "without a port"),
        (f"new other {NODES} d=127.0.0.256", "IP address or DNS name"),
        (f"new other {NODES} -- --peers=a=b:1", "decides --peers"),
        (f"new other {NODES} -- --backup-store /mnt/b", "put file:// before it"),
        (f"new other {NODES} -- --backup-secret missing", "missing: cannot be read"),
        (f"new other {NODES} -- --backup-schedule @daily", "needs --backup-store"),
        (f"new other {NODES} -- --backup-schedule nightly", "expected cron fields"),
        (f"new other {NODES} -- --backup-schedule '0 0 31 2 *'", "no date matches"),
        ("add-node cluster a=127.0.0.14", "conflicts with a="),
        ("renew other", "ca.crt: cannot be read"),
    ],
)
def test_a_mistake_is_named_and_changes_nothing(line: str, message: str) -> None:
    configure(f"new cluster {NODES}")
    before = contents(".")
    assert message in configure(line, code=None)
    assert (contents("."), os.listdir()) == (before, ["cluster"])


def test_the_service_can_read_the_installed_files_and_the_previous_ones_are_kept() -> None:
    etc = machines.with_package(pathlib.Path("machine"))
    defaults = contents(etc)
    configure(f"new cluster {NODES} -- --region berlin-1")
    install("cluster/nodes/a")
    for name, mode in {"tls": 0o750, "tls/tls.key": 0o640, "credentials.json": 0o640, "key.env": 0o600}.items():
        found = (etc / name).stat()
        assert (stat.S_IMODE(found.st_mode), found.st_gid) == (mode, machines.GROUP), name
    assert "STATOR_UPSTREAM=http://127.0.0.11:8000\nSTATOR_REGION=berlin-1\n" in contents(etc)["dax-proxy.env"]
    assert [contents(previous) for previous in etc.glob(".previous-*")] == [defaults]


def test_a_node_with_data_takes_only_its_own_renewed_certificate() -> None:
    etc = machines.with_package(pathlib.Path("machine"))
    configure(f"new cluster {NODES}")
    configure(f"new other {NODES}")
    install("cluster/nodes/a")
    pathlib.Path("machine/var/lib/stator/node").mkdir(parents=True)
    pathlib.Path("machine/var/lib/stator/node/identity").write_text("a")
    before = contents(etc)
    configure("renew cluster")
    assert contents("cluster/nodes/a/tls.old-1") == contents(etc / "tls")
    assert "has the data of a node" in install("cluster/nodes/a", code=1)
    assert "this machine is a" in install("cluster/nodes/b", "certificates", code=1)
    assert "another cluster" in install("other/nodes/a", "certificates", code=1)
    assert contents(etc) == before
    install("cluster/nodes/a", "certificates")
    assert {name for name, _ in before.items() - contents(etc).items()} == {"tls/tls.crt", "tls/tls.key"}


def test_every_node_gets_the_master_key_and_none_gets_a_password() -> None:
    pathlib.Path("key").write_text("password")
    assert "openssl rand" in configure(f"new cluster {NODES} -- --master-key-file key", code=None)
    pathlib.Path("key").write_text(key := os.urandom(32).hex())
    configure(f"new cluster {NODES} -- --master-key-file key")
    configure("add-node cluster d=127.0.0.14")
    assert settings("d")["MASTER_KEY_FILE"] == "/etc/stator/master-key-file"
    assert contents("cluster/nodes/d")["master-key-file"] == key
