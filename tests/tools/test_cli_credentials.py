"""Credentials and proxies as the AWS CLI has them, against a node, a proxy and endpoints of these tests."""

import base64
import contextlib
import http.server
import json
import select
import socket
import sys
import threading
import time
import urllib.parse
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import ClassVar

import pytest
import trustme
from access_support import ACCOUNT, REGION, Caller, Json, allow, eventually, policy, unique
from cli_support import Stator, dev_node

pytestmark = pytest.mark.extended


@contextlib.contextmanager
def serving(handler: type[http.server.BaseHTTPRequestHandler]) -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def stator(url: str, home: Path, config: str = "", **variables: str) -> Stator:
    """Has no key in its environment."""
    (home / "config").write_text(config)
    files = {"AWS_CONFIG_FILE": str(home / "config"), "AWS_SHARED_CREDENTIALS_FILE": str(home / "credentials")}
    return Stator(f"--endpoint={url}", AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="", **files, **variables)


def caller_of(cli: Stator, *flags: str) -> str:
    """The denial of a caller without rights names it."""
    return str(cli(*flags, "tables", code=1).err)


def printed(user: Caller, **more: str) -> str:
    return json.dumps({"Version": 1, "AccessKeyId": user.key, "SecretAccessKey": user.secret, **more})


def test_a_profile_gets_its_key_from_a_program_or_from_the_aws_cli(node: str, tmp_path: Path) -> None:
    user = Caller(node).new_user()
    (tmp_path / "my key").write_text(printed(user), encoding="utf-8-sig")
    aws = tmp_path / "aws"
    expected = "configure export-credentials --format process --profile sso"
    aws.write_text(f'#!/bin/sh\ntest "$*" = "{expected}" && /bin/cat "{tmp_path}/my key"\n')
    aws.chmod(0o755)
    config = f"""[profile program]\ncredential_process = /bin/cat "{tmp_path}/my key"
        \n[profile sso]\nsso_session = company\n[profile broken]\ncredential_process = /bin/false"""
    cli = stator(node, tmp_path, config, PATH=str(tmp_path))
    assert user.arn in caller_of(cli, "--profile=program") and user.arn in caller_of(cli, "--profile=sso")
    assert "/bin/false, has failed" in caller_of(cli, "--profile=broken")


def test_a_profile_assumes_a_chain_of_roles(node: str, tmp_path: Path) -> None:
    admin = Caller(node)
    user, iam = admin.new_user(allow("sts:AssumeRole")), admin.client("iam")
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}}
    external = trust | {"Condition": {"StringEquals": {"sts:ExternalId": "ticket"}}}
    first, second = (
        iam.create_role(RoleName=unique("role"), AssumeRolePolicyDocument=policy(it))["Role"]
        for it in (trust, external)
    )
    iam.put_role_policy(RoleName=first["RoleName"], PolicyName="next", PolicyDocument=policy(allow("sts:AssumeRole")))
    (tmp_path / "credentials").write_text(
        f"[keys]\raws_access_key_id={user.key}\raws_secret_access_key={user.secret}\r"
    )
    config = (
        f"[profile first]\nrole_arn={first['Arn']}\nsource_profile=keys\n[profile second]\nrole_arn={second['Arn']}\n"
    )
    config += "source_profile=first\nexternal_id=ticket\nrole_session_name=ann\n"
    cli = stator(node, tmp_path, config, AWS_ENDPOINT_URL_STS=node)
    assert f"assumed-role/{second['RoleName']}/ann" in caller_of(cli, "--profile=second")


def test_the_endpoint_of_a_container_is_asked_with_its_token(node: str, tmp_path: Path) -> None:
    user = Caller(node).new_user()

    class Agent(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200 if self.headers["Authorization"] == "ticket" else 401)
            self.end_headers()
            self.wfile.write(
                printed(user, Expiration=(datetime.now(timezone.utc) + timedelta(hours=1)).isoformat()).encode()
            )

    with serving(Agent) as address:
        token = tmp_path / "token"
        variables = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"http://{address}/v1/credentials"}
        cli = stator(node, tmp_path, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=str(token), **variables)
        for text, expected in [("ticket\n", user.arn), ("other", "answers 401")]:
            token.write_text(text)
            assert expected in caller_of(cli)


@pytest.mark.parametrize("place", ["profile", "folder", "program"])
def test_a_running_worker_takes_a_renewed_key(node: str, tmp_path: Path, place: str) -> None:
    admin = Caller(node)
    old, new = (admin.new_user(allow("dynamodb:*")) for _ in range(2))
    name = admin.new_table(StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})["TableName"]
    seen: list[bytes] = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            seen.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.end_headers()

    def give(user: Caller) -> None:
        (tmp_path / "credentials").write_text(
            f"[profile]\naws_access_key_id={user.key}\naws_secret_access_key={user.secret}"
        )
        (tmp_path / "key").write_text(printed(user))
        (tmp_path / "AWS_ACCESS_KEY_ID").write_text(user.key)
        (tmp_path / "AWS_SECRET_ACCESS_KEY").write_text(user.secret)

    def delivers(key: str) -> None:
        admin.must("PutItem", TableName=name, Item={"pk": {"S": key}})
        eventually(lambda: any(key.encode() in event for event in seen))

    give(old)
    variables = {"STATOR_CREDENTIALS_DIR": str(tmp_path)} if place == "folder" else {"AWS_PROFILE": place}
    cli = stator(node, tmp_path, f"[profile program]\ncredential_process=/bin/cat {tmp_path}/key", **variables)
    flags = [f"--table={name}", "--starting-position=TRIM_HORIZON"]
    with (
        serving(Handler) as address,
        cli.started("trigger", "run", name, *flags, f"--url=http://{address}", stderr=sys.stderr),
    ):
        delivers("before")
        # The files of a key do not change at once.
        give(replace(new, secret=old.secret))
        admin.client("iam").delete_access_key(UserName=old.name, AccessKeyId=old.key)
        time.sleep(3)
        give(new)
        delivers("after")


def test_a_migration_outlasts_a_failed_renewal_of_its_sources_key(node: str, tmp_path: Path) -> None:
    admin, key, log = Caller(node), tmp_path / "key", tmp_path / "log"
    old, new = (admin.new_user(allow("dynamodb:*")) for _ in range(2))
    name = admin.new_table(StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"})["TableName"]
    for number in range(25):
        admin.must("PutItem", TableName=name, Item={"pk": {"S": str(number)}, "text": {"S": "x" * 4000}})
    # The key has expired by the worker's clock, so it runs the program every second.
    key.write_text(printed(old, Expiration=datetime.now(timezone.utc).isoformat()))
    (tmp_path / "login").write_text(f'test -z "$AWS_ENDPOINT_URL" && cat {key}')
    (tmp_path / "config").write_text(f"[profile amazon]\ncredential_process=/bin/sh {tmp_path}/login")
    cli = Stator("migrate", "run", name, AWS_CONFIG_FILE=str(tmp_path / "config"), AWS_ENDPOINT_URL=node)
    flags = [f"--source-endpoint={node}", f"--source-region={REGION}", "--source-profile=amazon"]
    flags += [f"--source-table={name}", f"--table={name}-moved", "--read-units=3", "--segments=1"]
    with log.open("w") as output, cli.started(*flags, "--finish", "--full-comparison", stderr=output) as worker:
        eventually(lambda: "Copying:" in log.read_text() or worker.poll() is not None)
        key.unlink()
        eventually(lambda: "has failed" in log.read_text() or worker.poll() is not None)
        admin.client("iam").delete_access_key(UserName=old.name, AccessKeyId=old.key)
        key.write_text(printed(new))
        assert worker.wait(240) == 0, log.read_text()
    assert "its renewal failed" in log.read_text()
    assert "25 items compared, 0 repaired (full comparison" in log.read_text()


class Proxy(http.server.BaseHTTPRequestHandler):
    """Knows only the host `dynamodb.invalid`, which is this machine."""

    rbufsize = 0
    requests: ClassVar[list[str]] = []

    def do_CONNECT(self) -> None:
        if self.headers["Proxy-Authorization"] != "Basic " + base64.b64encode(b"ann:p@ss").decode():
            return self.send_error(407)
        url = urllib.parse.urlsplit(self.path if self.command == "POST" else f"//{self.path}")
        assert url.hostname == "dynamodb.invalid"
        self.requests.append(self.command)
        with socket.create_connection(("127.0.0.1", url.port or 0)) as server:
            if self.command == "POST":
                headers = "".join(f"{name}: {value}\r\n" for name, value in self.headers.items())
                server.sendall(f"POST {url.path} HTTP/1.1\r\n{headers}\r\n".encode())
            else:
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {server: self.connection, self.connection: server}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)

    do_POST = do_CONNECT


def test_requests_go_through_the_proxy_of_the_environment(tmp_path: Path) -> None:
    authority, folder = trustme.CA(), tmp_path / "tls"
    folder.mkdir()
    authority.cert_pem.write_to_path(tmp_path / "ca")
    own = authority.issue_cert("dynamodb.invalid")
    own.cert_chain_pems[0].write_to_path(folder / "tls.crt")
    own.private_key_pem.write_to_path(folder / "tls.key")
    with dev_node(tmp_path / "node", f"--api-tls-dir={folder}") as url, serving(Proxy) as address:
        table: Json = Caller(url).new_table()
        far, proxy = url.replace("http://127.0.0.1", "dynamodb.invalid"), f"http://ann:p%40ss@{address}"
        for scheme, variable, method in [("https", "HTTPS_PROXY", "CONNECT"), ("http", "http_proxy", "POST")]:
            cli = Stator(f"--endpoint={scheme}://{far}", AWS_CA_BUNDLE=str(tmp_path / "ca"), **{variable: proxy})
            assert table["TableName"] in cli("tables").out and Proxy.requests[-1] == method
        count = len(Proxy.requests)
        assert table["TableName"] in Stator(f"--endpoint={url}", ALL_PROXY=proxy)("tables").out
        assert len(Proxy.requests) == count
        wrong = Stator(
            f"--endpoint=https://{far}", AWS_CA_BUNDLE=str(tmp_path / "ca"), HTTPS_PROXY=f"ann:hidden@{address}"
        )
        error = wrong("tables", code=1).err
        assert f"the proxy http://{address}" in error and "407" in error and "hidden" not in error
