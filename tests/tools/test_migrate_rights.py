"""The way out of a cluster: over TLS, with a pod's role, and with only the permissions that the manual lists."""

import http.server
import pathlib
import re
import threading

import pytest
from access_support import REGION, allow
from cli_support import Stator
from conftest import ROOT
from migrate_support import Endpoint
from tls_only import TlsNode

pytest_plugins = ["tls_only"]
pytestmark = pytest.mark.long


def test_a_role_with_the_listed_permissions_can_migrate(tls_node: TlsNode, node: str, tmp_path: pathlib.Path) -> None:
    table, arn = tls_node.table()
    rows = re.findall(r"^\| (table|stream)\b.*\| (.*) \|$", (ROOT / "docs/how-to/migrate.md").read_text(), re.MULTILINE)
    resources = {"table": arn, "stream": f"{arn}/stream/*"}
    rights = [allow([f"dynamodb:{name}" for name in names.split(", ")], resources[on]) for on, names in rows]
    session = tls_node.session(*rights)

    class Sts(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            key = {"AccessKeyId": session.key, "SecretAccessKey": session.secret, "SessionToken": session.token}
            key["Expiration"] = "2999-01-01T00:00:00Z"
            xml = "".join(f"<{name}>{value}</{name}>" for name, value in key.items())
            self.send_response(200)
            self.end_headers()
            self.wfile.write(f"<AssumeRoleWithWebIdentityResponse>{xml}</AssumeRoleWithWebIdentityResponse>".encode())

    (tmp_path / "token").write_text("token")
    with http.server.HTTPServer(("127.0.0.1", 0), Sts) as sts:
        threading.Thread(target=sts.serve_forever, daemon=True).start()
        pod = {"AWS_ROLE_ARN": "role", "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token")}
        stator = Stator("--endpoint", node, AWS_ENDPOINT_URL_STS=f"http://127.0.0.1:{sts.server_port}", **pod)
        run = ["migrate", "run", table, f"--source-table={table}", f"--source-region={REGION}", "--finish"]
        run += [f"--source-endpoint=https://localhost:{tls_node.api_port}", f"--source-ca-file={tls_node.ca_file}"]
        try:
            said = stator(*run, "--source-web-identity", "--enable-stream").err
        finally:
            sts.shutdown()
    assert "not carried over" not in said
    assert Endpoint(node).client.scan(TableName=table)["Items"] == [{"pk": {"S": "alice"}}]
