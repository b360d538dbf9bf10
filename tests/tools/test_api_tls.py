"""TLS on a node's API and admin ports, and towards an identity provider."""

import base64
import json
import os
import ssl
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from access_support import DENIED, Caller, Json, allow, code, eventually, policy
from botocore.exceptions import ClientError
from conftest import conformance
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from harness import DevNode, Member, write_credentials

pytestmark = pytest.mark.extended

Start = Callable[..., tuple[str, str]]


def issue(folder: Path) -> Path:
    """A new CA and a certificate for 127.0.0.1. Returns the folder with both."""
    machines = [f"db{number}=127.0.0.{number}" for number in (1, 2, 3)]
    subprocess.run([os.environ["STATOR_STORAGE_NODE"], "configure", "new", folder, *machines], check=True)
    return next((folder / "nodes/db1").rglob("tls.crt")).parent


@pytest.fixture
def tls(tmp_path: Path) -> Path:
    return issue(tmp_path / "first")


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Starts `serve`, and returns the addresses of its API and admin ports."""
    write_credentials(tmp_path, conformance.ACCESS_KEY, conformance.SECRET_KEY)
    with ExitStack() as stack:

        def serve(*flags: str) -> tuple[str, str]:
            ports = stack.enter_context(Member(tmp_path, "a", *flags)).ports
            return f"127.0.0.1:{ports['api']}", f"127.0.0.1:{ports['admin']}"

        yield serve


def test_one_port_takes_both_and_a_policy_tells_them_apart(start: Start, tls: Path, tmp_path: Path) -> None:
    api, _ = start(f"--api-tls-dir={tls}")
    user = Caller(f"http://{api}").new_user(allow("dynamodb:*", Condition={"Bool": {"aws:SecureTransport": "true"}}))
    assert code(user.call("ListTables", {})) == DENIED
    secure = user.at(f"https://{api}")
    secure.client("dynamodb", verify=str(tls / "ca.crt")).list_tables()

    renewed, address = issue(tmp_path / "second"), ("127.0.0.1", int(api.split(":")[1]))
    old = ssl.get_server_certificate(address)
    for name in ("tls.crt", "tls.key"):
        (renewed / name).replace(tls / name)
    eventually(lambda: ssl.get_server_certificate(address) != old)
    secure.client("dynamodb", verify=str(renewed / "ca.crt")).list_tables()


def test_plain_text_can_be_switched_off(start: Start, tls: Path) -> None:
    api, admin = start(f"--api-tls-dir={tls}", "--require-tls")
    for address in (api, admin):
        plain = Caller(f"http://{address}")
        for call in (plain.client("dynamodb").list_tables, plain.client("iam").list_users):
            with pytest.raises(ClientError, match="requires TLS"):
                call()
        urllib.request.urlopen(plain.url, timeout=10).close()
    command = [os.environ["STATOR_STORAGE_NODE"], "raise-formats", f"--ca-file={tls / 'ca.crt'}"]
    command += [f"--aws-access-key-id={plain.key}", f"--aws-secret-access-key={plain.secret}"]
    subprocess.run([*command, f"--admin=https://{admin}"], check=True)
    assert b"requires TLS" in subprocess.run([*command, f"--admin=http://{admin}"], capture_output=True).stderr


def encoded(content: bytes | Json) -> str:
    raw = content if isinstance(content, bytes) else json.dumps(content).encode()
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def test_a_node_fetches_the_keys_of_listed_issuers_only(
    start: Start, tls: Path, request: pytest.FixtureRequest
) -> None:
    key, asked = rsa.generate_private_key(65537, 2048), []
    public = {"kty": "RSA", "e": "AQAB", "n": encoded(key.public_key().public_numbers().n.to_bytes(256))}

    class Provider(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            body = json.dumps({"jwks_uri": f"https://{issuer}/keys", "keys": [public]}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    server, context = HTTPServer(("127.0.0.1", 0), Provider), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tls / "tls.crt", tls / "tls.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    request.addfinalizer(server.shutdown)
    issuer = f"127.0.0.1:{server.server_port}/listed"

    api, _ = start(f"--oidc-issuers=https://{issuer}", f"--oidc-ca-file={tls / 'ca.crt'}")
    iam, sts = (Caller(f"http://{api}").client(service) for service in ("iam", "sts"))
    iam.create_open_id_connect_provider(Url=f"https://{issuer}-not", ClientIDList=["stator"])
    provider = iam.create_open_id_connect_provider(Url=f"https://{issuer}", ClientIDList=["stator"])
    trust = {
        "Effect": "Allow",
        "Principal": {"Federated": provider["OpenIDConnectProviderArn"]},
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Condition": {"StringEquals": {f"{issuer}:sub": "deploy"}},
    }
    role = iam.create_role(RoleName="deploy", AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    claims = {"iss": f"https://{issuer}", "sub": "deploy", "aud": "stator", "exp": int(time.time()) + 600}
    signed = f"{encoded({'alg': 'RS256'})}.{encoded(claims)}"
    token = f"{signed}.{encoded(key.sign(signed.encode(), padding.PKCS1v15(), SHA256()))}"

    def assumes() -> bool:
        try:
            return bool(sts.assume_role_with_web_identity(RoleArn=role, RoleSessionName="ci", WebIdentityToken=token))
        except sts.exceptions.IDPCommunicationErrorException:
            return False

    eventually(assumes)
    assert asked == ["/listed/.well-known/openid-configuration", "/listed/keys"]


def test_the_end_of_the_certificate_is_a_metric(tls: Path, tmp_path: Path) -> None:
    with (
        DevNode(tmp_path / "node", f"--api-tls-dir={tls}").killed_at_exit() as node,
        urllib.request.urlopen(f"http://127.0.0.1:{node.ops}/metrics", timeout=30) as answer,
    ):
        metrics = answer.read().decode()
    end = x509.load_pem_x509_certificate((tls / "tls.crt").read_bytes()).not_valid_after_utc
    assert f'stator_certificate_end_timestamp_seconds{{port="api"}} {int(end.timestamp())}\n' in metrics
