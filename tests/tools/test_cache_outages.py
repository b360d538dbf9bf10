"""What a cache keeps doing while real storage nodes fail, and what it keeps when it loses its directory."""

import contextlib
import os
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from access_requests import filled_table
from access_support import DENIED, REGION, Caller, Json, allow, code, definition, eventually, strings, unique
from amazondax.DaxClient import DaxClient
from amazondax.DaxError import DaxServiceError
from amazondax.Tube import SocketTubePool
from botocore.credentials import Credentials
from conftest import conformance
from harness import HOST, DaxProxy, DevNode, Member, free_ports, member_ports, write_credentials
from relay import Line, Relays
from test_access_cache import ONLY_MINE, key_flags, native, refusal

pytestmark = pytest.mark.extended

LIST_TABLE = "--list-table=stator-cache-lists"


@dataclass
class Site:
    folder: Path
    node: DevNode
    admin: Caller

    def cache(self, name: str, *flags: str, port: int | None = None) -> DaxProxy:
        own = [f"--credentials-file={self.folder / 'credentials.json'}", *key_flags(self.admin)]
        return DaxProxy("serve", self.folder / name, self.node.url, *own, *flags, port=port, env={})


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    write_credentials(tmp_path, conformance.ACCESS_KEY, conformance.SECRET_KEY)
    node = DevNode(tmp_path / "node", f"--credentials-file={tmp_path / 'credentials.json'}", env={})
    with node.killed_at_exit():
        yield Site(tmp_path, node, Caller(node.url))


def outcome(answer: Json) -> str:
    return str(answer["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"])


def readiness(cache: DaxProxy) -> str:
    with urlopen(f"http://{HOST}:{cache.ops}/readyz", timeout=30) as answer:
        return str(answer.read().decode())


def test_hits_need_no_upstream_after_a_change_of_iam(site: Site) -> None:
    table = filled_table(site.admin)["TableName"]
    request = {"TableName": table, "Key": strings(pk="mine")}
    with site.cache("cache").killed_at_exit() as cache:
        user = site.admin.new_user(allow("dynamodb:GetItem")).at(cache.url)
        read = user.client("dynamodb").get_item
        eventually(lambda: outcome(read(**request)) == "hit")
        # The cache refuses an unknown key itself, so it has the new snapshot once it takes this one.
        other = site.admin.new_user(allow("dynamodb:ListTables")).at(cache.url)
        eventually(lambda: code(other.call("ListTables", {})) is None)

        site.node.kill()
        assert outcome(read(**request)) == "hit"
        with native(user) as dax:
            assert dax.get_item(**request)["Item"]["pk"] == {"S": "mine"}


def test_a_policy_on_leading_keys_decides_every_hit_of_a_connection(site: Site) -> None:
    table = filled_table(site.admin)["TableName"]

    def batch(*keys: str) -> Json:
        return {"RequestItems": {table: {"Keys": [strings(pk=key) for key in keys]}}}

    def query(key: str) -> Json:
        values = {":pk": {"S": key}}
        return {"TableName": table, "KeyConditionExpression": "pk = :pk", "ExpressionAttributeValues": values}

    with site.cache("cache").killed_at_exit() as cache, contextlib.ExitStack() as stack:
        user = site.admin.new_user(allow("dynamodb:*", Condition=ONLY_MINE)).at(cache.url)
        callers = (site.admin.at(cache.url), user)
        over_http = [caller.client("dynamodb") for caller in callers]
        for admin, limited in (over_http, [stack.enter_context(native(caller)) for caller in callers]):
            for _ in range(3):
                assert refusal(admin.batch_get_item, **batch("mine", "other")) is None
                assert refusal(admin.query, **query("other")) is None
                assert refusal(limited.batch_get_item, **batch("mine")) is None
                assert refusal(limited.query, **query("mine")) is None
                assert refusal(limited.batch_get_item, **batch("mine", "other")) == DENIED
                assert refusal(limited.query, **query("other")) == DENIED


@pytest.mark.parametrize("first_flags", [[LIST_TABLE], []], ids=["from the start", "flag added later"])
def test_a_native_client_keeps_its_list_ids_when_the_cache_loses_its_directory(
    site: Site, first_flags: list[str]
) -> None:
    table, [port] = site.admin.new_table()["TableName"], free_ports(1)
    credentials = Credentials(site.admin.key, site.admin.secret)
    # AmazonDaxClient would forget its ids when it finds the address gone.
    dax: Any = DaxClient(SocketTubePool("dax", HOST, (HOST, port), socket.AF_INET, lambda: credentials, REGION))

    def puts(text: str) -> bool:
        with contextlib.suppress(OSError, EOFError, DaxServiceError):
            return dax.put_item(TableName=table, Item=strings(pk="a", note=text)) is not None
        return False

    with site.cache("first", *first_flags, port=port).killed_at_exit() as cache:
        site.admin.at(cache.url).must("PutItem", TableName=table, Item=strings(pk="a", note="over HTTP"))
        assert site.admin.must("ListTables")["TableNames"] == [table]
        assert puts("before")
    with site.cache("first", LIST_TABLE, port=port).killed_at_exit():
        eventually(lambda: site.admin.call("Scan", {"TableName": "stator-cache-lists"}).get("Count") == 1)
    with site.cache("second", LIST_TABLE, port=port).killed_at_exit():
        eventually(lambda: puts("after"))
    stored = site.admin.must("GetItem", TableName=table, Key=strings(pk="a"), ConsistentRead=True)
    assert stored["Item"] == strings(pk="a", note="after")


def test_writes_leave_a_storage_node_that_is_cut_off_from_its_peers_but_answers(tmp_path: Path) -> None:
    write_credentials(tmp_path, conformance.ACCESS_KEY, conformance.SECRET_KEY)
    ports, cut = {f"node-{number}": member_ports() for number in range(3)}, Line()
    with contextlib.ExitStack() as stack:
        relays = stack.enter_context(contextlib.closing(Relays()))
        nodes = []
        for name, own in ports.items():
            peers = {}
            for (peer, theirs), port in zip(ports.items(), free_ports(3), strict=True):
                relays.add(port, theirs["rpc"], cut if "node-0" in (name, peer) else Line())
                peers[peer] = f"{HOST}:{port}"
            nodes.append(Member(tmp_path, name, f"--rack={name}", ports=own, peers=peers))
            stack.enter_context(nodes[-1].killed_at_exit(wait=False))
        for node in nodes:
            node.wait_until_ready()
        key = {"AWS_ACCESS_KEY_ID": conformance.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": conformance.SECRET_KEY}
        cache = DaxProxy("dev", tmp_path / "cache", ", ".join(node.url for node in nodes), env=os.environ | key)
        stack.enter_context(cache.killed_at_exit())
        client, table = Caller(cache.url), unique("table")
        client.must("CreateTable", **definition(table))

        def writes() -> bool:
            return code(client.call("PutItem", {"TableName": table, "Item": strings(pk="a")})) is None

        eventually(writes)
        cut.drops_everything = True
        eventually(lambda: all(writes() for _ in range(10)), seconds=90)
        # For several rounds of probes.
        end = time.monotonic() + 4
        while time.monotonic() < end:
            assert writes()
        assert nodes[0].url in readiness(cache)
        cut.drops_everything = False
        eventually(lambda: "endpoint" not in readiness(cache), seconds=90)
