"""A node of `serve` that requires TLS. Its certificate names localhost, and no address.

Tests import this plugin before pytest does, hence PYTEST_DONT_REWRITE.
"""

import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from access_support import ACCOUNT, Caller, Json, allow, policy, strings, unique
from cli_support import Stator
from conftest import conformance
from harness import Member, write_credentials


@dataclass
class TlsNode:
    api_port: int
    admin_port: int
    ca_file: Path

    @property
    def root(self) -> Caller:
        return Caller(f"https://localhost:{self.admin_port}")

    def stator(self, caller: Caller | None = None, **variables: str) -> Stator:
        caller = caller or self.root
        key = {"AWS_ACCESS_KEY_ID": caller.key, "AWS_SECRET_ACCESS_KEY": caller.secret}
        key["AWS_SESSION_TOKEN"] = caller.token or ""
        return Stator(f"--endpoint={caller.url}", AWS_CA_BUNDLE=str(self.ca_file), **key | variables)

    def client(self, service: str) -> Any:
        return self.root.client(service, verify=str(self.ca_file))

    def table(self) -> tuple[str, str]:
        """The name and ARN of a new table with the item `alice`."""
        client = self.client("dynamodb")
        name = conformance.create_table(client)
        client.put_item(TableName=name, Item=strings(pk="alice"))
        return name, client.describe_table(TableName=name)["Table"]["TableArn"]

    def role(self, trust: Json, *statements: Json) -> Json:
        iam, name = self.client("iam"), unique("role")
        document = policy({"Effect": "Allow", **trust})
        role = iam.create_role(RoleName=name, Path="/team/", AssumeRolePolicyDocument=document)["Role"]
        iam.put_role_policy(RoleName=name, PolicyName="rights", PolicyDocument=policy(*statements))
        return role

    def session(self, *statements: Json) -> Caller:
        """The session `visit` of a new role, whose name it has."""
        role = self.role({"Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}}, *statements)
        key = self.client("sts").assume_role(RoleArn=role["Arn"], RoleSessionName="visit")["Credentials"]
        return Caller(self.root.url, key["AccessKeyId"], key["SecretAccessKey"], key["SessionToken"], role["RoleName"])


def own_items(action: str, arn: str, value: str) -> Json:
    return allow(action, arn, Sid="Own", Condition={"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": value}})


@pytest.fixture(scope="module")
def tls_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsNode]:
    folder = tmp_path_factory.mktemp("tls")
    machines = ["a=localhost", "b=127.0.0.2", "c=127.0.0.3"]
    subprocess.run([os.environ["STATOR_STORAGE_NODE"], "configure", "new", folder / "new", *machines], check=True)
    tls = next((folder / "new/nodes/a").rglob("tls.crt")).parent
    write_credentials(folder, conformance.ACCESS_KEY, conformance.SECRET_KEY)
    with Member(folder, "a", f"--api-tls-dir={tls}", "--require-tls").killed_at_exit() as node:
        yield TlsNode(node.ports["api"], node.ports["admin"], tls / "ca.crt")


@pytest.fixture(scope="module")
def relay(tls_node: TlsNode) -> Iterator[str]:
    """The URL of a `stator console` for the node."""
    with tls_node.stator().started("console", "--no-browser") as console:
        yield console.stdout.readline().removesuffix("/console/\n")
