"""What a key of the credentials file may do for others, and what the audit log says of it."""

import base64
import json
import pathlib
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace

import pytest
from access_support import DENIED, Caller, Json, allow, code, definition, eventually, policy, strings, unique
from botocore.exceptions import ClientError
from cli_support import Stator
from conftest import conformance
from test_access_cache import AUDITED, Site, becomes_hit, item, native, pod, put, refusal

pytestmark = pytest.mark.extended

HEADER = "x-amz-stator-caller"
ROOT_KEY = {"accessKeyId": conformance.ACCESS_KEY, "secretAccessKey": conformance.SECRET_KEY, "principal": "root"}
CACHE_KEY = {"accessKeyId": "CACHE", "secretAccessKey": "secret of the cache", "principal": "dax", "kind": "cache"}
APP_KEY = {"accessKeyId": "APP", "secretAccessKey": "only the cache knows it", "principal": "app"}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("site"), stack)


@pytest.fixture(scope="module")
def admin(site: Site) -> Caller:
    (site.folder / "keys.json").write_text(json.dumps({"credentials": [ROOT_KEY, APP_KEY, CACHE_KEY]}))
    (keys := site.folder / "store.json").write_text(json.dumps({"credentials": [ROOT_KEY, CACHE_KEY]}))
    return Caller(site.store("store", f"--credentials-file={keys}", *AUDITED))


def holder(key: Json, url: str) -> Caller:
    return Caller(url, key["accessKeyId"], key["secretAccessKey"], name=key["principal"])


@pytest.fixture(scope="module")
def cache(site: Site, admin: Caller) -> str:
    return site.cache("cache", holder(CACHE_KEY, admin.url), "--coherent")


def naming(key: Json, is_fill: bool = False) -> Json:
    claim = {"key": key, "address": "192.0.2.7", "isTls": True, "userAgent": None, "isFill": is_fill}
    return {HEADER: base64.b64encode(json.dumps(claim).encode()).decode()}


def events(site: Site, name: str) -> list[Json]:
    lines = (site.folder / "store" / "log").read_text().splitlines()
    return [event for line in lines if '"eventName"' in line if (event := json.loads(line))["eventName"] == name]


def test_a_delegated_call_names_its_signer_and_a_fill_only_reads(site: Site, admin: Caller) -> None:
    user, table = admin.new_user(), admin.new_table()
    as_user = naming({"issued": {"id": user.key, "token": None}}, is_fill=True)
    assert code(admin.call("GetItem", item(table), as_user)) is None
    assert code(admin.call("DeleteTable", {"TableName": table["TableName"]}, as_user)) == DENIED
    eventually(lambda: events(site, "DeleteTable"))
    [event] = events(site, "DeleteTable")
    assert (event["userIdentity"]["accessKeyId"], event["sourceIPAddress"]) == (user.key, "192.0.2.7")
    signer = {"accessKeyId": admin.key, "arn": admin.arn, "sourceIPAddress": "127.0.0.1", "delegation": "fill"}
    assert event["additionalEventData"]["signedBy"] == signer


def test_the_key_of_a_cache_administers_nothing(admin: Caller) -> None:
    own, named = holder(CACHE_KEY, admin.url), {"TableName": admin.new_table()["TableName"]}
    as_root = naming({"administrator": {"id": admin.key, "principal": "root"}})
    guessed = naming({"administrator": {"id": admin.key, "principal": "root", "proof": [0] * 16}})
    for header in ({}, {HEADER: "self"}, as_root, guessed, naming("unverified")):  # type: ignore[arg-type]
        assert code(own.call("DescribeTable", named, header)) is None
        assert code(own.call("DeleteTable", named, header)) == DENIED
        assert DENIED.encode() in own.send("stator-admin", "GET", "/v1/cluster", b"", header)[1]
    assert code(own.call("PutItem", named | {"Item": strings(pk="a")})) == DENIED
    with pytest.raises(ClientError, match="AccessDenied"):
        own.client("iam").create_user(UserName="mine")


@pytest.mark.parametrize("header", [{}, {HEADER: "self"}])
def test_the_key_of_a_cache_writes_only_plain_tables_of_its_own(admin: Caller, header: Json) -> None:
    own, name = holder(CACHE_KEY, admin.url), unique("stator-cache")
    arn = f"arn:aws:dynamodb:us-east-1:000000000000:table/{name}"
    for more in (
        {"ResourcePolicy": policy(allow("dynamodb:GetItem", arn, Principal={"AWS": admin.arn}))},
        {"Tags": [{"Key": "team", "Value": "shop"}]},
        {"DeletionProtectionEnabled": True},
        {"TableName": unique("table")},
    ):
        assert code(own.call("CreateTable", definition(name) | more, header)) == DENIED, more
    assert code(own.call("CreateTable", definition(name), header)) is None
    written = {"TableName": name, "Item": strings(pk="a")}
    eventually(lambda: code(own.call("PutItem", written, header)) is None)
    assert code(own.call("DeleteTable", {"TableName": name}, header)) == DENIED


def test_a_cache_with_such_a_key_serves_all_its_callers(site: Site, admin: Caller, cache: str) -> None:
    root, app = admin.at(cache), holder(APP_KEY, cache)
    table = root.new_table(StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    user = admin.new_user(allow("dynamodb:*")).at(cache)
    for caller in (root, app, user):
        put(caller, table, "mine", caller.name)
        becomes_hit(caller.client("dynamodb").get_item, item(table), caller.name)
    put(admin, table, "mine", "behind its back")
    becomes_hit(app.client("dynamodb").get_item, item(table), "behind its back")
    assert code(app.call("CreateTable", definition(unique("table")))) == DENIED
    assert code(user.call("CreateTable", definition(unique("table")))) is None
    [poll] = events(site, "GetAccessSnapshot")
    assert poll["userIdentity"]["accessKeyId"] == "CACHE"


@pytest.mark.parametrize("delegation", ["forwarded", "self"])
def test_a_cache_does_not_hide_who_delegated_a_call(site: Site, admin: Caller, cache: str, delegation: str) -> None:
    user, table = admin.new_user(allow("dynamodb:*")), admin.new_table()
    header = {HEADER: "self"} if delegation == "self" else naming({"issued": {"id": user.key, "token": None}})
    assert code(admin.at(cache).call("GetItem", item(table) | {"ConsistentRead": True}, header)) is None
    eventually(lambda: site.has_event("store", '"GetItem"', table["TableName"]))
    [event] = [event for event in events(site, "GetItem") if table["TableName"] in str(event)]
    signer = event["additionalEventData"]["signedBy"]
    assert (signer["accessKeyId"], signer["delegation"]) == ("CACHE", delegation)
    assert signer["receivedFrom"] == {"accessKeyId": admin.key, "sourceIPAddress": "127.0.0.1"}


def test_the_key_of_a_cache_gains_nothing_through_a_cache(admin: Caller, cache: str) -> None:
    own, table = holder(CACHE_KEY, cache), admin.new_table()
    named = {"TableName": table["TableName"]}
    put(admin.at(cache), table, "mine", "yes")
    assert own.must("GetItem", **item(table))["Item"]
    # The second one could be a hit.
    assert [code(caller.call("Scan", named)) for caller in (admin.at(cache), own)] == [None, DENIED]
    assert code(own.call("PutItem", named | {"Item": strings(pk="a")})) == DENIED


@pytest.mark.parametrize("door", ["node", "sidecar"])
def test_a_deny_of_dax_actions_holds_in_every_cache(site: Site, admin: Caller, cache: str, door: str) -> None:
    table = admin.new_table()
    put(admin.at(cache), table, "mine", "yes")
    rights = [
        allow("dynamodb:*"),
        allow("dax:Get*", "arn:aws:dax:*:*:cache/prod", Effect="Deny"),
        # No cache is a table, and only a Deny that names DAX is meant for it.
        allow("dax:*", table["TableArn"], Effect="Deny"),
        {"Effect": "Deny", "NotAction": ["dynamodb:*", "sts:*"], "Resource": "*"},
    ]
    user = pod(site, admin, cache, *rights) if door == "sidecar" else admin.new_user(*rights).at(cache)
    put(user, table, "mine", "yes")
    with native(user) as dax:
        assert refusal(dax.scan, TableName=table["TableName"]) is None
        assert refusal(dax.get_item, **item(table)) == DENIED
    assert "dax:GetItem" in user.call("GetItem", item(table))["message"]
    assert replace(user, url=admin.url).must("GetItem", **item(table))["Item"]


def test_readiness_warns_while_the_credentials_file_is_unusable(tmp_path: pathlib.Path) -> None:
    (keys := tmp_path / "keys.json").write_text(json.dumps({"credentials": [ROOT_KEY]}))
    with ExitStack() as stack:
        site = Site(tmp_path, stack)
        admin = Caller(site.store("store", f"--credentials-file={keys}"))
        cache = Caller(site.cache("cache", admin))

        def warns(name: str) -> bool:
            with urllib.request.urlopen(f"http://127.0.0.1:{site.running[name].ops}/readyz", timeout=5) as answer:
                return b"ready, but the credentials file is unusable" in answer.read()

        keys.write_text('{"credentials": [],}')
        eventually(lambda: warns("store") and warns("cache"))
        assert "credentials file of dev is unusable" in Stator(f"--endpoint={admin.url}")("status", code=None).out
        assert [code(caller.call("ListTables", {})) for caller in (admin, cache)] == [None, None]
        keys.write_text(json.dumps({"credentials": [ROOT_KEY]}))
        eventually(lambda: not warns("store") and not warns("cache"))
