"""`stator` with few rights, with the role of a pod, and with a cluster that requires TLS."""

import base64
import json
import shlex
import threading
import time
import urllib.parse
import urllib.request
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import trustme
from access_support import REGION, Json, allow
from cli_support import Stator
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from test_cli_plugin import POD, Kubernetes, made
from tls_only import TlsNode, own_items

pytestmark = pytest.mark.extended

pytest_plugins = ["tls_only"]


def test_a_denial_names_the_command_that_explains_it(tls_node: TlsNode) -> None:
    table, arn = tls_node.table()
    value = "<a> &lt; +ü"
    session = tls_node.session(allow("dynamodb:DescribeTable"), own_items("dynamodb:GetItem", arn, value))
    reader, root = tls_node.stator(session), tls_node.stator()
    _, *explain = shlex.split(reader("get", table, "alice", code=1).err.splitlines()[-1])
    assert "may change the decision" in root(*explain).out
    own, other = (f"--context-key=dynamodb:LeadingKeys={key}" for key in (value, "alice"))
    deciding = root.json(*explain, own)["decidedBy"]
    assert (deciding["policy"], deciding["sid"]) == (f"role_{session.name}_rights", "Own")
    assert f'["{value}"]: the request has ["{value}", "alice"]' in root(*explain, own, other, code=3).out
    assert "ask an administrator" in reader(*explain, code=1).err

    _, *explain = shlex.split(reader("status", code=1).err.splitlines()[-1])
    report = root.json(*explain, code=3)
    assert (report["action"], report["layersWithoutAllow"]) == ("stator-admin:Read", ["identity"])
    request = ["access", "explain", "--action=dynamodb:Scan", f"--resource={arn}"]
    assert root.json(*request)["principal"] == tls_node.root.arn
    assert "NoSuchEntity" in root(*request, f"--principal={tls_node.root.arn}x", code=1).err


def test_reading_needs_no_right_to_describe(tls_node: TlsNode) -> None:
    table, arn = tls_node.table()
    reader = tls_node.stator(tls_node.session(allow(["dynamodb:Scan", "dynamodb:PartiQLSelect"], arn)))
    for command in (["scan", table], ["export", table], ["sql", f'SELECT * FROM "{table}"']):
        assert "alice" in reader(*command).out
    assert "`sql` work without" in reader("get", table, "alice", code=1).err


def encoded(content: bytes | Json) -> str:
    raw = content if isinstance(content, bytes) else json.dumps(content).encode()
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def in_pod(node: TlsNode, role: str, token: Path, sts: str) -> Stator:
    variables = {"AWS_ROLE_ARN": role, "AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ENDPOINT_URL_STS": sts}
    return node.stator(replace(node.root, key="", secret=""), **variables)


def test_a_pod_works_with_its_token_once_the_provider_has_keys(tls_node: TlsNode, tmp_path: Path) -> None:
    table, arn = tls_node.table()
    created = tls_node.client("iam").create_open_id_connect_provider(Url="https://pods.test", ClientIDList=["db"])
    provider = created["OpenIDConnectProviderArn"]
    trust = {"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": provider}}
    role = tls_node.role(trust | {"Condition": {"StringEquals": {"pods.test:sub": "web"}}}, allow("dynamodb:*", arn))
    key = rsa.generate_private_key(65537, 2048)
    claims = {"iss": "https://pods.test", "sub": "web", "aud": "db", "exp": int(time.time()) + 600}
    signed = f"{encoded({'alg': 'RS256'})}.{encoded(claims)}"
    token = tmp_path / "token"
    pod = in_pod(tls_node, role["Arn"], token, tls_node.root.url)
    assert "AWS_WEB_IDENTITY_TOKEN_FILE" in pod("scan", table, code=1).err
    token.write_text(f"{signed}.{encoded(key.sign(signed.encode(), padding.PKCS1v15(), SHA256()))}\n")
    assert signed not in pod("scan", table, code=1).err

    public = {"kty": "RSA", "e": "AQAB", "n": encoded(key.public_key().public_numbers().n.to_bytes(256))}
    (tmp_path / "keys").write_text(json.dumps({"keys": [public]}), encoding="utf-16")
    tls_node.stator()("access", "set-keys", provider, tmp_path / "keys")
    assert pod.json("get", table, "alice") == {"pk": "alice"}
    assert "must exist" in in_pod(tls_node, role["Arn"] + "x", token, tls_node.root.url)("tables", code=1).err
    # Without an endpoint for STS, the token is meant for Amazon.
    done = in_pod(tls_node, role["Arn"], tmp_path / "absent", "")("scan", table, code=None)
    assert "AWS_WEB_IDENTITY_TOKEN_FILE" not in done.err


def test_a_session_is_renewed_before_it_ends(tls_node: TlsNode, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    table, arn = tls_node.table()
    session, token = tls_node.session(allow("dynamodb:*", arn)), tmp_path / "token"
    seen: list[str] = []

    class Sts(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
            end = time.strftime("%FT%TZ", time.gmtime(time.time() + (3600 if seen else 4)))
            # The client renews a short session after half of its life.
            time.sleep(0 if seen else 2.2)
            seen.extend(form["WebIdentityToken"])
            token.write_text("second")
            key = {"AccessKeyId": session.key, "SecretAccessKey": session.secret, "SessionToken": session.token}
            xml = "".join(f"<{name}>{value}</{name}>" for name, value in (key | {"Expiration": end}).items())
            self.send_response(200)
            self.end_headers()
            self.wfile.write(f"<AssumeRoleWithWebIdentityResponse>{xml}</AssumeRoleWithWebIdentityResponse>".encode())

    server = HTTPServer(("127.0.0.1", 0), Sts)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    request.addfinalizer(server.shutdown)
    token.write_text("first")
    in_pod(tls_node, "role", token, f"http://127.0.0.1:{server.server_port}")("export", table, "--segments=4")
    assert seen == ["first", "second"]


def test_the_plugin_verifies_the_name_in_the_status(tls_node: TlsNode, tmp_path: Path) -> None:
    kubernetes = Kubernetes(tmp_path, {"8000": tls_node.api_port, "7001": tls_node.admin_port})
    cluster = kubernetes.named("StorageCluster", "main")
    tls = {"stage": "Required", "secretName": "main-api-tls", "serverName": "localhost"}
    cluster |= {"spec": {"region": REGION}, "status": {"tls": tls}}
    secret = made("Secret", "main-api-tls", data={"ca.crt": base64.b64encode(tls_node.ca_file.read_bytes()).decode()})
    kubernetes.objects = [cluster, secret, kubernetes.named("Pod", POD)]
    key = f"--aws-access-key-id={tls_node.root.key}"
    kubernetes.plugin(key)("tables")
    with kubernetes.plugin().started("console", "--no-browser") as console:
        settings = json.load(urllib.request.urlopen(console.stdout.readline().strip() + "settings.json", timeout=30))
        assert settings["hasAdminApi"] and settings["endpoint"].startswith("https://")
    kubernetes.forbidden = ["secret"]
    kubernetes.plugin(key)("tables", f"--ca-file={tls_node.ca_file}")
    tls["serverName"] = "other.test"
    assert "not valid for name" in kubernetes.plugin(key)("tables", f"--ca-file={tls_node.ca_file}", code=1).err


def test_plain_text_is_refused_with_advice(tls_node: TlsNode) -> None:
    plain = Stator(f"--endpoint=http://127.0.0.1:{tls_node.admin_port}")
    for command in ("tables", "scan abc", "status", "console --no-browser", "access explain --action=a:b --resource=*"):
        assert "https://" in plain(*command.split(), code=1).err


def test_a_wrong_ca_is_told_from_a_wrong_host(tls_node: TlsNode, tmp_path: Path) -> None:
    ca_file = tmp_path / "ca.crt"
    ca_file.write_text(tls_node.ca_file.read_text(), encoding="utf-16", newline="\r\n")
    tls_node.stator()("tables", f"--ca-file={ca_file}")
    by_address = tls_node.stator(tls_node.root.at(f"https://127.0.0.1:{tls_node.admin_port}"))
    assert "must name the host" in by_address("tables", code=1).err
    for content, advice in [(trustme.CA().cert_pem.bytes(), "no trusted CA signed"), (b"text", "holds no usable")]:
        ca_file.write_bytes(content)
        error = tls_node.stator()("tables", f"--ca-file={ca_file}", code=1).err
        assert advice in error and "write http://" not in error
