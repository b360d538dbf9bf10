"""Customer keys in a real Vault and in moto's KMS. Part of the long run."""

import base64
import contextlib
import dataclasses
import functools
import http.server
import json
import os
import pathlib
import signal
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

import boto3
import pytest
from botocore.exceptions import ClientError
from harness import files_in, free_ports
from regions import Region, until
from test_encrypted_backups import archive, back_up, check, folder_of, restored, wrapped_by
from test_encryption import (
    ARN,
    CLOSED,
    MARKER,
    Json,
    described,
    marked,
    restart,
    started,
    status,
    under,
    with_vault,
)

pytestmark = pytest.mark.long

ACCOUNT = "system:serviceaccount:default:stator"
POLICY = """path "transit/keys/*" { capabilities = ["read"] }
path "transit/encrypt/*" { capabilities = ["create", "update"] }
path "transit/decrypt/orders" { capabilities = ["%s"] }"""
Action = Callable[[], object]


@dataclasses.dataclass
class Service:
    """Has the key `alias/orders`."""

    process: subprocess.Popen[bytes]
    flags: Json
    arn: str
    # How to revoke the key and how to bring it back, by the expected error.
    revocations: dict[str, tuple[Action, Action]]
    unusable_keys: dict[str, str]


@contextlib.contextmanager
def serving(folder: pathlib.Path, ready: str, *command: object) -> Iterator[subprocess.Popen[bytes]]:
    log, environment = folder / "service.log", {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
    with (
        log.open("wb") as output,
        subprocess.Popen(list(map(str, command)), stdout=output, stderr=output, env=environment) as process,
    ):
        try:
            until(lambda: ready in log.read_text(), explain=log.read_text)
            yield process
        finally:
            process.kill()


class TokenReview(http.server.BaseHTTPRequestHandler):
    """The API server, as far as Vault's Kubernetes login needs it."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()
        user = {"username": ACCOUNT, "uid": "1"}
        self.wfile.write(json.dumps({"status": {"authenticated": True, "user": user}}).encode())


@pytest.fixture
def vault(tmp_path: pathlib.Path) -> Iterator[Service]:
    program = os.environ.get("STATOR_VAULT") or pytest.skip("STATOR_VAULT names no program")
    address, ca = f"127.0.0.1:{free_ports(2)[0]}", tmp_path / "vault-ca.pem"

    def write(path: str, **body: object) -> object:
        url, headers = f"https://{address}/v1/{path}", {"X-Vault-Token": "root"}
        request = urllib.request.Request(url, json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=30, context=ssl.create_default_context(cafile=ca)) as answer:
            return answer.read()

    def policy(capability: str) -> Action:
        return lambda: write("sys/policies/acl/stator", policy=POLICY % capability)

    def oldest(version: int) -> Action:
        return lambda: (
            write("transit/keys/orders/rotate"),
            write("transit/keys/orders/config", min_decryption_version=version),
        )

    dev = ["-dev-tls", f"-dev-tls-cert-dir={tmp_path}", "-dev-root-token-id=root", f"-dev-listen-address={address}"]
    with (
        serving(tmp_path, "Root Token", program, "server", *dev) as process,
        http.server.HTTPServer(("127.0.0.1", 0), TokenReview) as reviews,
    ):
        threading.Thread(target=reviews.serve_forever, daemon=True).start()
        write("sys/mounts/transit", type="transit")
        write("transit/keys/orders")
        write("transit/keys/encrypt-only")
        write("transit/keys/signing", type="ed25519")
        policy("update")()
        write("sys/auth/kubernetes", type="kubernetes")
        host = f"http://127.0.0.1:{reviews.server_port}"
        write(
            "auth/kubernetes/config", kubernetes_host=host, kubernetes_ca_cert=ca.read_text(), disable_local_ca_jwt=True
        )
        bound = {"bound_service_account_names": "stator", "bound_service_account_namespaces": "default"}
        # Tokens expire several times during the test.
        write("auth/kubernetes/role/stator", **bound, token_policies="stator", token_ttl=5)
        pod = {"namespace": "default", "serviceaccount": {"name": "stator", "uid": "1"}}
        parts = [{"alg": "RS256"}, {"sub": ACCOUNT, "iat": 1, "exp": 2**32, "kubernetes.io": pod}, "signature"]
        jwt = tmp_path / "jwt"
        jwt.write_bytes(b".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in parts))
        yield Service(
            process,
            {
                "vault_address": f"https://{address}",
                "key_service_ca": str(ca),
                "vault_role": "stator",
                "vault_jwt_file": str(jwt),
            },
            ARN + "orders",
            {"access denied": (policy("deny"), policy("update")), "DisabledException": (oldest(2), oldest(1))},
            {"unknown": "NotFoundException", "encrypt-only": "access denied", "signing": "must support encryption"},
        )
        reviews.shutdown()


@pytest.fixture
def moto(tmp_path: pathlib.Path) -> Iterator[Service]:
    [port] = free_ports(1)
    url, credentials = f"http://127.0.0.1:{port}", {"aws_access_key_id": "id", "aws_secret_access_key": "secret"}
    for name, value in credentials.items():
        (tmp_path / name.upper()).write_text(value)
    with serving(tmp_path, "Running on", sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", port) as process:
        kms = boto3.client("kms", "us-east-1", endpoint_url=url, **credentials)
        key = kms.create_key()["KeyMetadata"]
        kms.create_alias(AliasName="alias/orders", TargetKeyId=key["KeyId"])

        def calls(*methods: Callable[..., Json]) -> Action:
            return lambda: [method(KeyId=key["KeyId"]) for method in methods]

        yield Service(
            process,
            {"kms_region": "us-east-1", "kms_endpoint": url, "kms_secret": str(tmp_path)},
            key["Arn"],
            {
                "DisabledException": (calls(kms.disable_key), calls(kms.enable_key)),
                "pending deletion": (calls(kms.schedule_key_deletion), calls(kms.cancel_key_deletion, kms.enable_key)),
            },
            {"alias/unknown": "NotFoundException"},
        )


def export_and_import(region: Region) -> None:
    db = region.db
    table = described(db, "orders")
    export = db.export_table_to_point_in_time(TableArn=table["TableArn"], S3Bucket="exports")["ExportDescription"]
    until(lambda: db.describe_export(ExportArn=export["ExportArn"])["ExportDescription"]["ExportStatus"] == "COMPLETED")
    settings = {name: table[name] for name in ("KeySchema", "AttributeDefinitions")} | under("alias/orders")
    db.import_table(
        S3BucketSource={
            "S3Bucket": "exports",
            "S3KeyPrefix": f"AWSDynamoDB/{export['ExportArn'].split('/')[-1]}/data/",
        },
        InputFormat="DYNAMODB_JSON",
        InputCompressionType="GZIP",
        TableCreationParameters=settings | {"TableName": "imported", "BillingMode": "PAY_PER_REQUEST"},
    )
    until(lambda: described(db, "imported")["TableStatus"] == "ACTIVE")
    assert described(db, "imported")["SSEDescription"] == table["SSEDescription"]
    assert region.items("imported") == region.items("orders")


@pytest.mark.parametrize("kind", ["vault", "moto"])
def test_a_table_and_its_backups_follow_their_key(
    tmp_path: pathlib.Path, request: pytest.FixtureRequest, kind: str
) -> None:
    service: Service = request.getfixturevalue(kind)
    flags: Json = {"key_check_seconds": "1", **service.flags}
    with started(tmp_path, **flags) as region:
        db, store = region.db, region.folder / "backups"
        until(lambda: status(region)["state"] == "On")
        for name, message in service.unusable_keys.items():
            with pytest.raises(ClientError, match=f"ValidationException.*{message}"):
                region.create_table("orders", **under(name))
        region.create_table("orders", **under("alias/orders"))
        region.create_table("other")
        assert described(db, "orders")["SSEDescription"]["KMSMasterKeyArn"] == service.arn
        archive(region, "orders")

        service.process.send_signal(signal.SIGSTOP)
        until(lambda: status(region).get("problem"))
        region.put("orders", "a", MARKER)
        backup = back_up(region, "orders")
        service.process.send_signal(signal.SIGCONT)
        until(lambda: not status(region).get("problem"))
        assert set(map(wrapped_by, files_in(store, "*.gz"))) == {service.arn}
        assert wrapped_by(folder_of(region, backup) / "backup.json") in status(region)["masterKeyIds"]

        restore = functools.partial(
            db.restore_table_from_backup, BackupArn=backup, SSESpecificationOverride={"Enabled": False}
        )
        for number, (message, (revoke, grant)) in enumerate(service.revocations.items()):
            # This change has not reached the store when the node loses the key.
            region.put("orders", "b", str(number))
            region.kill(0)
            revoke()
            region.start(0)
            until(region.is_ready)
            until(lambda: described(db, "orders")["TableStatus"] == CLOSED)
            for refused in (region.items, functools.partial(back_up, region)):
                with pytest.raises(ClientError, match=message):
                    refused("orders")
            restore(TargetTableName=f"revoked-{number}")
            assert service.arn in restored(region, f"revoked-{number}")
            back_up(region, "other")
            assert service.arn in str(check(region))
            grant()
            until(lambda: described(db, "orders")["TableStatus"] == "ACTIVE")
        restore(TargetTableName="returned")
        assert restored(region, "returned") == {"a": MARKER}
        archive(region, "orders")
        assert not marked(store)
        export_and_import(region)

    with started(tmp_path / "new", has_key=False, master_key_file=str(tmp_path / "us-east-1.key"), **flags) as new:
        new.admin("/v1/restore-cluster", {"location": store.as_uri()})
        assert restored(new, "orders") == {"a": MARKER, "b": "1"}
        assert described(new.db, "orders")["SSEDescription"]["KMSMasterKeyArn"] == service.arn


def test_the_archive_of_other_tables_continues_while_a_key_is_missing(tmp_path: pathlib.Path) -> None:
    with with_vault(tmp_path, 1) as (region, transit):
        for table, settings in (("keyless", under("mine")), ("other", {})):
            region.create_table(table, **settings)
            archive(region, table)
        for number in range(20):
            region.put("keyless", str(number), "1")
        transit.status = 503
        restart(region, 0)
        region.put("other", "a", "1")
        began = time.monotonic()
        second = archive(region, "other")
        back_up(region, "other")
        assert time.monotonic() - began < 60
        region.db.restore_table_to_point_in_time(SourceTableName="other", TargetTableName="new", RestoreDateTime=second)
        assert restored(region, "new") == {"a": "1"}
        transit.status = 200
        archive(region, "keyless")
        assert len(region.items("keyless")) == 20
