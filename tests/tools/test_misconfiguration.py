"""The message about a wrong setting names that setting."""

import contextlib
import json
import os
import pathlib
import shutil
import socket

import pytest
from botocore.exceptions import ClientError, EndpointConnectionError
from cli_support import Stator, dev_node, environment, eventually
from conftest import conformance
from harness import DaxProxy, DevNode, Member, free_ports, member_ports, write_credentials

pytestmark = pytest.mark.extended

KEYS = "--credentials-file=credentials.json"
SERVE = f"serve --node-name=a --peers=a=127.0.0.1:0,b=127.0.0.1:0,c=127.0.0.1:0 --insecure {KEYS}"


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_credentials(tmp_path, conformance.ACCESS_KEY, conformance.SECRET_KEY)


@pytest.mark.parametrize(
    ("variable", "command", "flags"),
    [
        ("STATOR_STORAGE_NODE", "dev", ["--listen", "--ops-listen"]),
        ("STATOR_STORAGE_NODE", SERVE, ["--api-listen", "--rpc-listen", "--admin-listen", "--ops-listen"]),
        ("STATOR_DAX_PROXY", "dev --upstream={node}", ["--listen", "--ops-listen"]),
    ],
)
def test_an_address_in_use_names_its_flag(node: str, variable: str, command: str, flags: list[str]) -> None:
    program = Stator(*command.format(node=node).split(), "--data-dir=data", program=os.environ[variable])
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for wrong in flags:
            addresses = [f"{flag}=127.0.0.1:{taken.getsockname()[1] if flag == wrong else 0}" for flag in flags]
            done = program(*addresses, code=1)
            assert f"another address with {wrong}" in done.out + done.err


@pytest.mark.parametrize(("store", "cause"), [("file://{}/gone", "there is no folder"), ("{}", "put file:// before")])
def test_an_unusable_store_is_not_called_unconfigured(tmp_path: pathlib.Path, store: str, cause: str) -> None:
    with dev_node(tmp_path / "node", f"--backup-store={store.format(tmp_path)}") as url:
        client = conformance.make_client(url)
        with pytest.raises(ClientError, match=cause):
            client.create_backup(TableName=conformance.create_table(client), BackupName="first")
        assert cause in Stator("--endpoint", url)("recover", f"file://{tmp_path}/gone", "--list", code=None).err


def test_an_import_names_the_list_of_its_bad_rows(tmp_path: pathlib.Path) -> None:
    (tmp_path / "store/files").mkdir(parents=True)
    (tmp_path / "store/files/items").write_text('{"Item": {"pk": {"S": "a"}}}\n{"Item": {"pk": {"N": "1"}}}\n')
    with dev_node(tmp_path / "node", f"--backup-store=file://{tmp_path}/store") as url:
        client = conformance.make_client(url)
        table = {
            "TableName": "imported",
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        }
        source = {"S3Bucket": "files"}
        begun = client.import_table(S3BucketSource=source, InputFormat="DYNAMODB_JSON", TableCreationParameters=table)
        arn = begun["ImportTableDescription"]["ImportArn"]
        said = eventually(lambda: client.describe_import(ImportArn=arn)["ImportTableDescription"].get("FailureMessage"))
        assert os.listdir(said.partition("listed in file://")[2])


@pytest.mark.parametrize("variable", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
def test_an_admin_command_with_a_wrong_key_names_the_variables(tmp_path: pathlib.Path, variable: str) -> None:
    with dev_node(tmp_path / "node", KEYS) as url:
        done = Stator(program=os.environ["STATOR_STORAGE_NODE"], **{variable: "wrong"})("scrub", "--admin", url, code=1)
        assert variable in done.out + done.err


@pytest.mark.parametrize("variable", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
def test_a_cache_with_a_wrong_key_does_not_blame_the_client(tmp_path: pathlib.Path, variable: str) -> None:
    (port,) = free_ports(1)
    client = conformance.make_client(f"http://127.0.0.1:{port}")

    def refusal() -> str | None:
        with contextlib.suppress(EndpointConnectionError):
            with pytest.raises(ClientError) as refused:
                client.get_item(TableName="orders", Key={"pk": {"S": "a"}})
            return str(refused.value)
        return None

    with dev_node(tmp_path / "node", KEYS) as url:
        cache = DaxProxy("dev", tmp_path / "cache", url, port=port, env=environment(**{variable: "wrong"}))
        with cache.killed_at_exit(wait=False):
            assert "the cache's own signature" in eventually(refusal)


def test_the_status_finds_a_wrong_ca_and_allows_for_a_moved_data_directory() -> None:
    configure = Stator("configure", "new", program=os.environ["STATOR_STORAGE_NODE"])
    for folder in ("ours", "theirs"):
        configure(folder, "a=127.0.0.1", "b=127.0.0.2", "c=127.0.0.3")
    ports = {name: member_ports() for name in "abc"}
    peers = {name: f"127.0.0.1:{own['rpc']}" for name, own in ports.items()}

    def serve(name: str, certificates: str = "ours") -> contextlib.AbstractContextManager[Member]:
        tls = f"{certificates}/nodes/a/tls"
        member = Member(pathlib.Path(), name, ports=ports[name], peers=peers, tls=tls, env=environment())
        return member.killed_at_exit(wait=False)

    def findings(name: str, awaited: str) -> str:
        """Those that the node itself reports, once its status has the awaited text."""
        stator = Stator("--endpoint", f"http://127.0.0.1:{ports[name]['admin']}")
        eventually(lambda: awaited in stator("status", code=None).out)
        return str(stator.json("status", code=None)["cluster"]["findings"])

    with serve("a"), serve("b"):
        with serve("c", "theirs"):
            assert "the nodes have different CAs" in findings("c", "BadSignature")
        with serve("c"):
            findings("c", "Nothing is wrong")
        with serve("c", "theirs"):
            found = findings("c", "of 3 ready")
            assert "c is cut off: its ca.crt lacks the CA of a, b" in found
            assert "cannot be called" not in found
        shutil.move("c", "moved")
        with serve("c"):
            assert "put the directory back" in findings("a", "c does not vote")


def test_a_node_names_an_unknown_variable_and_a_key_that_is_no_text(tmp_path: pathlib.Path) -> None:
    (tmp_path / "master").write_bytes(bytes(range(200, 232)))
    variables = {"STATOR_BACKUP_STOR": "s3://b", "STATOR_SERVICE_HOST": "set by Kubernetes"}
    listeners = [f"--{name}-listen=127.0.0.1:0" for name in ("api", "rpc", "admin", "ops")]
    node = Stator(*SERVE.split(), *listeners, program=os.environ["STATOR_STORAGE_NODE"], **variables)
    done = node("--data-dir=data", "--master-key-file=master", code=1)
    said = done.out + done.err
    assert "STATOR_BACKUP_STOR" in said and "STATOR_SERVICE_HOST" not in said
    assert "expected 32 bytes in base64 or hex" in said


def test_unknown_members_of_manifests_and_peer_files_are_named(node: str, tmp_path: pathlib.Path) -> None:
    head = {"apiVersion": "stator.dev/v1alpha1", "metadata": {"name": "orders"}, "spec": {}}
    manifests = [head | {"kind": "Trigger"}, head | {"kind": "Table", "billingMode": "PROVISIONED"}]
    (tmp_path / "all.yaml").write_text("\n---\n".join(map(json.dumps, manifests)))
    done = Stator(program=os.environ["STATOR_OPERATOR"])("apply", "-f", "all.yaml", "--endpoint", node, code=1)
    assert all(it in done.out + done.err for it in ("`stator trigger run`", "billingMode: unknown field"))
    (tmp_path / "peer").write_text(json.dumps({"region": "eu-west-1", "certificate": "none", "adress": "127.0.0.1:1"}))
    assert 'unknown member "adress"' in Stator("--endpoint", node)("peer", "add", "peer", code=1).err


def test_a_new_node_lists_tables_only_once_it_can_create_one(tmp_path: pathlib.Path) -> None:
    node = DevNode(tmp_path, env=environment())
    client = conformance.make_client(node.url)

    def lists() -> bool:
        with contextlib.suppress(ClientError, EndpointConnectionError):
            return bool(client.list_tables())
        return False

    with node.killed_at_exit(wait=False):
        # Many calls in a row, because the gap lasted only milliseconds on an idle machine.
        eventually(lambda: any(lists() for _ in range(500)))
        assert [conformance.create_table(client)] == client.list_tables()["TableNames"]
