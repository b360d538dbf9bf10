"""With the same files and variables, `stator` and botocore must send the same request to the servers of this test."""

import contextlib
import http.server
import json
import os
import re
import ssl
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from unittest import mock

import botocore.session
import pytest
import trustme
from cli_support import Stator

pytestmark = pytest.mark.extended


@dataclass
class Case:
    """In all texts, PLAIN, OTHER and SECURE stand for the URLs of the servers, and FOLDER for the home folder."""

    config: str = ""
    credentials: str = ""
    variables: dict[str, str] = field(default_factory=dict)
    flag: str | None = None


def key(name: str, token: str = "") -> str:
    return f"aws_access_key_id = {name}\naws_secret_access_key = secret\n" + (token and f"{token} = of-{name}\n")


DEFAULT = "[default]\nregion = eu-west-1\nendpoint_url = PLAIN\n"
SETTINGS = "region = eu-north-1\nendpoint_url = OTHER\n"
WORK = f"{DEFAULT}{key('usual')}[profile work]\n{SETTINGS}"
PROCESS = "credential_process = /bin/cat FOLDER/key\n"
SECURE = f"[default]\nregion = eu-west-1\nendpoint_url = SECURE\n{key('usual')}"
# Only the proxies are asked for this name.
FAR = f"[default]\nregion = eu-west-1\nendpoint_url = http://dynamodb.invalid:8000\n{key('usual')}"
CASES = {
    "default profile variable": Case(WORK + key("work"), variables={"AWS_DEFAULT_PROFILE": "work"}),
    "both variables": Case(WORK + key("work"), variables={"AWS_DEFAULT_PROFILE": "work", "AWS_PROFILE": "default"}),
    "flag and variable": Case(WORK + key("work"), variables={"AWS_DEFAULT_PROFILE": "default"}, flag="work"),
    "key in variables": Case(
        WORK + key("work"), variables={"AWS_PROFILE": "work", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}
    ),
    "tilde": Case(DEFAULT, variables={"AWS_SHARED_CREDENTIALS_FILE": "~/other"}),
    "variable in a path": Case(DEFAULT, variables={"AWS_SHARED_CREDENTIALS_FILE": "${HOME}/$NAME", "NAME": "other"}),
    "token of an older key": Case(DEFAULT + key("old", "aws_session_token"), f"[default]\n{key('new')}"),
    "legacy token": Case(DEFAULT + key("usual", "aws_security_token")),
    "quoted name": Case(
        f"[profile 'my work']\n{SETTINGS}", f"[my work]\n{key('work')}", {"AWS_ENDPOINT_URL": "PLAIN"}, "my work"
    ),
    "colons": Case(DEFAULT + key("usual").replace(" =", ":")),
    "inherited settings": Case(
        f"[DEFAULT]\nregion = sa-east-1\n[profile work]\nendpoint_url = OTHER\n{key('work')}", flag="work"
    ),
    "section without prefix": Case(f"{WORK}{key('work')}[work]\n{key('ignored')}", flag="work"),
    "default twice": Case(f"{DEFAULT}{key('first', 'aws_session_token')}[profile default]\n{SETTINGS}{key('second')}"),
    "program before key in config": Case(DEFAULT + PROCESS + key("usual")),
    "key in credentials before program": Case(DEFAULT + PROCESS, f"[default]\n{key('usual')}"),
    "mfa without a role": Case(f"{DEFAULT}{key('usual')}mfa_serial = device\n"),
    "services": Case(f"{DEFAULT}{key('usual')}services = s\n[services 's']\ndynamodb =\n  endpoint_url = OTHER\n"),
    "container": Case(WORK, variables={"AWS_PROFILE": "work", "AWS_CONTAINER_CREDENTIALS_FULL_URI": "PLAIN/key"}),
    "container fails once": Case(DEFAULT, variables={"AWS_CONTAINER_CREDENTIALS_FULL_URI": "PLAIN/unsteady"}),
    "ca_bundle": Case(f"{SECURE}ca_bundle = FOLDER/ca\n", variables={"REQUESTS_CA_BUNDLE": "FOLDER/key"}),
    "ca variable": Case(f"{SECURE}ca_bundle = FOLDER/key\n", variables={"AWS_CA_BUNDLE": "FOLDER/ca"}),
    "ca of requests": Case(SECURE, variables={"REQUESTS_CA_BUNDLE": "FOLDER/ca"}),
    "proxy in both cases": Case(FAR, variables={"HTTP_PROXY": "PLAIN", "http_proxy": "OTHER"}),
}
PRINTED = json.dumps(
    {"Version": 1, "AccessKeyId": "printed", "SecretAccessKey": "s", "Token": "t", "SessionToken": "t"}
    | {"Expiration": "2100-01-01T00:00:00Z"}
)
calls: list[tuple[object, ...]] = []


class Recorder(http.server.BaseHTTPRequestHandler):
    """Is a DynamoDB endpoint, a proxy, and the credentials endpoint of a container."""

    has_failed = False

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        identity = re.findall(r"Credential=(.*?)/\d+/(.*?)/", self.headers["Authorization"])
        calls.append((self.connection.getsockname(), identity, self.headers["X-Amz-Security-Token"]))
        self.answer(200, '{"TableNames": []}')

    def do_GET(self) -> None:
        Recorder.has_failed = self.path == "/unsteady" and not Recorder.has_failed
        self.answer(500 if Recorder.has_failed else 200, PRINTED.replace(', "SessionToken": "t"', ""))

    def answer(self, status: int, body: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


@pytest.fixture(scope="module")
def places(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    folder, authority, tls = tmp_path_factory.mktemp("home"), trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.cert_pem.write_to_path(folder / "ca")
    authority.issue_cert("127.0.0.1").configure_cert(tls)
    (folder / ".aws").mkdir()
    (folder / "key").write_text(PRINTED.replace(', "Token": "t"', ""))
    (folder / "other").write_text(f"[default]\n{key('other')}")
    found = {"FOLDER": str(folder)}
    with contextlib.ExitStack() as servers:
        for name, scheme in (("PLAIN", "http"), ("OTHER", "http"), ("SECURE", "https")):
            server = servers.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Recorder))
            if scheme == "https":
                server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
            servers.callback(server.shutdown)
            found[name] = f"{scheme}://127.0.0.1:{server.server_port}"
        yield found


@pytest.mark.parametrize("name", CASES)
def test_the_endpoint_the_key_and_the_region_are_those_of_botocore(places: dict[str, str], name: str) -> None:
    def filled(text: str) -> str:
        return re.sub("|".join(places), lambda it: places[it[0]], text)

    case, home = CASES[name], Path(places["FOLDER"])
    (home / ".aws/config").write_text(filled(case.config))
    (home / ".aws/credentials").write_text(case.credentials)
    cli = Stator(*([f"--profile={case.flag}"] if case.flag else []))
    cli.environment = {"HOME": str(home), "AWS_EC2_METADATA_DISABLED": "true"}
    cli.environment |= {variable: filled(value) for variable, value in case.variables.items()}
    calls.clear()
    with mock.patch.dict(os.environ, cli.environment, clear=True):
        botocore.session.Session(profile=case.flag).create_client("dynamodb").list_tables()
    cli("tables")
    assert calls == 2 * calls[:1]
