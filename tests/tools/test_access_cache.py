"""Policies in a cluster of caches and in sidecars, over HTTP and the native protocol."""

import base64
import json
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

import botocore.session
import pytest
from access_requests import SECRET, every_operation, filled_table, limited_requests, limited_rights
from access_support import (
    ACCOUNT,
    DENIED,
    REGION,
    Caller,
    Json,
    allow,
    code,
    definition,
    eventually,
    policy,
    strings,
    unique,
)
from amazondax import AmazonDaxClient
from botocore import xform_name
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from cli_support import Stator
from conftest import conformance
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from harness import DaxProxy, DevNode, Server, free_address, free_ports
from test_api_tls import issue
from test_encryption import started, under, with_vault

pytestmark = pytest.mark.extended

ONLY_MINE = {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "mine"}}
MISSING = "ResourceNotFoundException"
CACHED_READS = ("GetItem", "BatchGetItem", "Query", "Scan")
WRITES = ("PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem", "TransactWriteItems")
NATIVE_OPERATIONS = (*CACHED_READS, *WRITES, "TransactGetItems")


@dataclass
class Site:
    """Starts programs, each with its own folder and audit log."""

    folder: Path
    stack: ExitStack
    running: dict[str, Server] = field(default_factory=dict)

    def start(self, server: Server) -> str:
        self.running[server.name] = self.stack.enter_context(server)
        return server.url

    def store(self, name: str, *flags: str) -> str:
        return self.start(DevNode(self.folder / name, *flags, env={}))

    @contextmanager
    def paused(self, *names: str) -> Iterator[None]:
        with ExitStack() as stack:
            for name in names:
                self.running[name].signal(signal.SIGSTOP)
                stack.callback(self.running[name].signal, signal.SIGCONT)
            yield

    def cache(self, name: str, store: Caller, *flags: str, port: int | None = None) -> str:
        own = [f"--credentials-file={self.folder / 'keys.json'}", *key_flags(store)]
        return self.start(DaxProxy("serve", self.folder / name, store.url, *own, *flags, port=port, env={}))

    def sidecar(self, name: str, cluster: str, *flags: str, port: int | None = None) -> str:
        return self.start(DaxProxy("sidecar", self.folder / name, cluster, *flags, port=port, env={}))

    def has_event(self, name: str, *texts: str) -> bool:
        lines = (self.folder / name / "log").read_text().splitlines()
        return any(all(text in line for text in ("eventName", *texts)) for line in lines)


AUDITED = ("--audit-log=stdout", "--audit-data-events=all")


def key_flags(caller: Caller) -> list[str]:
    return [f"--aws-access-key-id={caller.key}", f"--aws-secret-access-key={caller.secret}"]


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("site"), stack)


@pytest.fixture
def site(shared: Site) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(shared.folder, stack)


@pytest.fixture(scope="module")
def admin(shared: Site) -> Caller:
    keys = shared.folder / "keys.json"
    key = {"accessKeyId": conformance.ACCESS_KEY, "secretAccessKey": conformance.SECRET_KEY, "principal": "root"}
    keys.write_text(json.dumps({"credentials": [key]}))
    return Caller(shared.store("store", f"--credentials-file={keys}", *AUDITED))


@pytest.fixture(scope="module")
def replica(shared: Site, admin: Caller) -> str:
    first, second = (f"127.0.0.1:{port}" for port in free_ports(2))
    flags = [f"--peers=a={first},b={second}", "--insecure-peers", "--audit-log=stdout"]
    shared.cache("primary", admin, "--node-name=a", f"--peer-listen={first}", *flags)
    return shared.cache("replica", admin, "--node-name=b", f"--peer-listen={second}", *flags)


@pytest.fixture
def table(admin: Caller) -> Json:
    return filled_table(admin)


def item(table: Json, key: str = "mine") -> Json:
    return {"TableName": table["TableName"], "Key": strings(pk=key)}


def put(caller: Caller, table: Json, key: str, shown: str) -> None:
    caller.must("PutItem", TableName=table["TableName"], Item=strings(pk=key, shown=shown))


def becomes_hit(read: Callable[..., Json], request: Json, shown: str = "yes") -> None:
    def holds() -> bool:
        answer = read(**request)
        return answer["ResponseMetadata"]["HTTPHeaders"]["x-stator-cache"] == "hit" and f'"{shown}"' in json.dumps(
            answer
        )

    eventually(holds)


def has_item(read: Callable[..., Json], request: Json) -> bool:
    return "yes" in str(read(**request))


@contextmanager
def native(caller: Caller) -> Iterator[Any]:
    session = botocore.session.get_session()
    session.set_credentials(caller.key, caller.secret, caller.token)
    with AmazonDaxClient(session, region_name=REGION, endpoints=[caller.url.removeprefix("http://")]) as client:
        yield client


def refusal(call: Callable[..., Json], **request: Any) -> str | None:
    try:
        call(**deepcopy(request))  # The DAX client modifies its arguments.
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def pod(site: Site, admin: Caller, cluster: str, *rights: Json) -> Caller:
    """Starts a sidecar with a new role. Returns the application's own session, named after the role."""

    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    iam, name, key = admin.client("iam"), unique("pod"), rsa.generate_private_key(65537, 2048)
    issuer = f"https://{name}.invalid"
    provider = iam.create_open_id_connect_provider(Url=issuer, ClientIDList=["stator"])["OpenIDConnectProviderArn"]
    public = {"kty": "RSA", "kid": "1", "e": "AQAB", "n": encoded(key.public_key().public_numbers().n.to_bytes(256))}
    form = {"Action": "PutOpenIDConnectProviderKeys", "Version": "2010-05-08", "OpenIDConnectProviderArn": provider}
    body = urlencode(form | {"Keys": json.dumps({"keys": [public]})}).encode()
    assert admin.send("iam", "POST", "/", body, {"Content-Type": "application/x-www-form-urlencoded"})[0] == 200
    trust = {"Effect": "Allow", "Principal": {"Federated": provider}, "Action": "sts:AssumeRoleWithWebIdentity"}
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName=name, PolicyName="rights", PolicyDocument=policy(*rights))
    claims = {"iss": issuer, "sub": "web", "aud": "stator", "iat": int(time.time()), "exp": int(time.time()) + 600}
    token = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
    token += "." + encoded(key.sign(token.encode(), padding.PKCS1v15(), SHA256()))
    file = site.folder / f"{name}.token"
    file.write_text(token)
    url = site.sidecar(name, cluster, f"--aws-role-arn={role}", f"--aws-web-identity-token-file={file}", *AUDITED)
    return session_of(site, Caller(url, name=name))


def session_of(site: Site, app: Caller, **limits: str) -> Caller:
    role, token = app.arn.replace(":user/", ":role/"), (site.folder / f"{app.name}.token").read_text()
    assume = app.client("sts").assume_role_with_web_identity
    key = assume(RoleArn=role, RoleSessionName="app", WebIdentityToken=token, **limits)["Credentials"]
    return replace(app, key=key["AccessKeyId"], secret=key["SecretAccessKey"], token=key["SessionToken"])


@pytest.mark.parametrize("door", ["replica", "sidecar"])
def test_a_limited_key_stays_limited(site: Site, admin: Caller, replica: str, table: Json, door: str) -> None:
    rights = limited_rights()
    user = pod(site, admin, replica, *rights) if door == "sidecar" else admin.new_user(*rights).at(replica)
    within, beyond = limited_requests(table)
    for operation, body in within:
        assert SECRET not in json.dumps(user.must(operation, **body))
    becomes_hit(user.at(replica).client("dynamodb").get_item, item(table) | {"ProjectionExpression": "shown"})
    for operation, body in beyond:
        if operation in CACHED_READS:
            admin.at(replica).must(operation, **body)
        expected = "ValidationException" if (door, operation) == ("sidecar", "StartBulkPutItems") else DENIED
        assert code(user.call(operation, body)) == expected, (operation, body)
    with native(user) as dax:
        assert dax.get_item(**item(table), ProjectionExpression="shown")["Item"] == strings(shown="yes")
        assert refusal(dax.get_item, **item(table)) == DENIED
    eventually(lambda: site.has_event("store", "UpdateItem", user.key, '"forwarded"'))
    assert refusal(user.client("iam").list_users) == "AccessDenied"
    assert user.name in user.client("sts").get_caller_identity()["Arn"]


def test_a_remembered_decision_covers_no_other_operation_index_or_table(
    admin: Caller, replica: str, table: Json
) -> None:
    other, rights = filled_table(admin), allow(["dynamodb:GetItem", "dynamodb:Query"], table["TableArn"])
    user, root = admin.new_user(rights).at(replica), admin.at(replica).client("dynamodb")
    query = {
        "TableName": table["TableName"],
        "KeyConditionExpression": "pk = :p",
        "ExpressionAttributeValues": {":p": {"S": "mine"}},
    }
    allowed = [("get_item", item(table)), ("query", query)]
    denied = [
        ("get_item", item(other)),
        ("query", query | {"IndexName": "by-secret"}),
        ("batch_get_item", {"RequestItems": {table["TableName"]: {"Keys": [strings(pk="mine")]}}}),
    ]
    with native(user) as dax, native(admin.at(replica)) as root_dax:
        for call, request in allowed + denied:
            # The index has the item a moment later, and a page without it must not be cached.
            eventually(partial(has_item, getattr(admin.client("dynamodb"), call), request))
            getattr(root, call)(**request)
            getattr(root_dax, call)(**deepcopy(request))
        for client in (user.client("dynamodb"), dax) * 3:
            assert [refusal(getattr(client, call), **request) for call, request in allowed] == [None] * 2
            assert [refusal(getattr(client, call), **request) for call, request in denied] == [DENIED] * 3


@pytest.mark.parametrize(
    ("condition", "other"),
    [
        (ONLY_MINE, {"key": "theirs"}),
        ({"StringEquals": {"aws:UserAgent": "shop"}}, {"agent": "other"}),
        ({"IpAddress": {"aws:SourceIp": "127.0.0.1/32"}}, {"source": "127.0.0.2"}),
    ],
)
def test_a_condition_holds_after_hits(admin: Caller, replica: str, table: Json, condition: Json, other: Json) -> None:
    user = admin.new_user(allow("dynamodb:GetItem", Condition=condition)).at(replica)

    def read(key: str = "mine", agent: str = "shop", source: str = "127.0.0.1") -> tuple[int, str | None]:
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "DynamoDB_20120810.GetItem"}
        request = AWSRequest("POST", f"{replica}/", headers | {"User-Agent": agent}, json.dumps(item(table, key)))
        SigV4Auth(Credentials(user.key, user.secret), "dynamodb", REGION).add_auth(request)
        with closing(HTTPConnection(replica.removeprefix("http://"), timeout=30, source_address=(source, 0))) as line:
            line.request("POST", "/", request.data, dict(request.headers))
            answer = line.getresponse()
            return answer.status, answer.getheader("x-stator-cache")

    becomes_hit(admin.at(replica).client("dynamodb").get_item, item(table, "theirs"), SECRET)
    for _ in range(3):
        eventually(lambda: read() == (200, "hit"))
        assert read(**other) == (400, "bypass")


def test_a_key_without_rights_learns_and_evicts_nothing(site: Site, admin: Caller, replica: str, table: Json) -> None:
    user, read = admin.new_user().at(replica), admin.at(replica).client("dynamodb").get_item
    becomes_hit(read, item(table, "theirs"), SECRET)
    put(admin, table, "theirs", "past the cache")
    for operation, body in every_operation(table).items():
        assert code(user.call(operation, body)) == DENIED, operation
    statements = ["nonsense", f"DELETE FROM \"{table['TableName']}\" WHERE pk = 'theirs'"]
    user.call("BatchExecuteStatement", {"Statements": [{"Statement": text} for text in statements]})
    assert code(user.call("PutItem", {"TableName": table["TableName"], "Item": strings(no="key")})) == DENIED
    with native(user) as dax:
        assert refusal(dax.get_item, **item(table, "theirs")) == DENIED
    # The DAX client sends each read to a random node of the cluster.
    denial = ("DescribeTable", user.arn, "AccessDenied")
    eventually(lambda: any(site.has_event(node, *denial) for node in ("primary", "replica")))
    assert read(**item(table, "theirs"))["Item"]["shown"] == {"S": SECRET}


@pytest.mark.parametrize("door", ["node", "sidecar"])
def test_withdrawn_rights_end_hits_pages_and_writes(site: Site, admin: Caller, table: Json, door: str) -> None:
    name, rights = unique("cache"), allow("dynamodb:*")
    cache = site.cache(name, admin, *AUDITED)
    user = pod(site, admin, cache, rights) if door == "sidecar" else admin.new_user(rights).at(cache)
    requests, db, iam = every_operation(table), user.client("dynamodb"), admin.client("iam")
    with native(user) as dax:
        dax.put_item(TableName=table["TableName"], Item=strings(pk="native"))
        eventually(lambda: site.has_event("store", "PutItem", user.key))
        for operation in CACHED_READS:
            becomes_hit(getattr(db, xform_name(operation)), requests[operation], SECRET)
            assert refusal(getattr(dax, xform_name(operation)), **requests[operation]) is None
        log = user.name if door == "sidecar" else name
        eventually(lambda: all(site.has_event(log, f'"{read}"', user.key, '"hit"') for read in CACHED_READS))
        # With the key schema, native requests get as far as the caches.
        rest = {"PolicyName": "rights", "PolicyDocument": policy(allow("dynamodb:DescribeTable"))}
        if door == "sidecar":
            iam.put_role_policy(RoleName=user.name, **rest)
        else:
            iam.put_user_policy(UserName=user.name, **rest)
        eventually(lambda: refusal(db.get_item, **requests["GetItem"]), seconds=5)
        for operation in NATIVE_OPERATIONS:
            codes = [refusal(getattr(client, xform_name(operation)), **requests[operation]) for client in (db, dax)]
            assert codes == [DENIED, DENIED], operation
    for operation in ("GetItem", "DeleteItem"):
        assert code(user.call(operation, requests[operation], {"x-amz-stator-caller": "self"})), operation
    assert admin.must("GetItem", **item(table, "theirs"))["Item"]["shown"] == {"S": SECRET}


@pytest.mark.parametrize("door", ["node", "replica", "sidecar", "filled sidecar"])
@pytest.mark.parametrize("deletion", ["seen", "missed"])
def test_a_table_that_is_made_again_shows_nothing_of_the_one_before(
    site: Site, admin: Caller, door: str, deletion: str
) -> None:
    """Rules are found by name. Those of blue's new table once opened the entries of red's deleted one."""

    def create(team: str) -> None:
        admin.must("CreateTable", **definition(name), Tags=[{"Key": "team", "Value": team}])
        eventually(lambda: admin.must("DescribeTable", TableName=name)["Table"]["TableStatus"] == "ACTIVE")
        put(admin, table, "mine", f"of {team}")

    name, first, second = unique("table"), unique("cache"), unique("cache")
    table, key = {"TableName": name}, strings(pk="mine")
    peers = [f"127.0.0.1:{port}" for port in free_ports(2)]
    flags = [f"--peers=a={peers[0]},b={peers[1]}", "--insecure-peers"]
    url = site.cache(first, admin, "--node-name=a", f"--peer-listen={peers[0]}", *flags)
    other = site.cache(second, admin, "--node-name=b", f"--peer-listen={peers[1]}", *flags)
    create("red")
    blue = admin.new_user(allow("dynamodb:*", Condition={"StringEquals": {"aws:ResourceTag/team": "blue"}}))
    red = admin.at(other if door == "replica" else url)
    blue = blue.at(red.url)
    if door == "sidecar":
        blue = blue.at(site.sidecar(unique("pod"), url, *key_flags(blue)))
    elif door == "filled sidecar":
        # The sidecar itself holds the old items, and a permit for their table.
        user = admin.new_user(allow("dynamodb:*"))
        red = blue = user.at(site.sidecar(unique("pod"), url, *key_flags(user)))
    query = {"KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": {":k": key["pk"]}}
    requests: dict[str, Json] = {
        "get_item": item(table),
        "batch_get_item": {"RequestItems": {name: {"Keys": [key]}}},
        "query": table | query,
        "scan": table,
    }
    for method, request in requests.items():
        becomes_hit(getattr(red.client("dynamodb"), method), request, "of red")

    with site.paused(*([first, second] if deletion == "missed" else [])):
        # This change answers the polls that are under way, so no snapshot lacks the table.
        admin.new_user()
        admin.must("DeleteTable", TableName=name)
        eventually(lambda: code(admin.call("DescribeTable", table)))
        create("blue")
    # A cache that knows this user has a snapshot with the new table.
    witness = admin.new_user(allow("dynamodb:GetItem"))
    absent = {"TableName": "none", "Key": key}
    eventually(lambda: all(code(witness.at(node).call("GetItem", absent)) == MISSING for node in (url, other)))
    if red is blue:
        eventually(lambda: "of blue" in json.dumps(blue.call("GetItem", item(table))), seconds=10)
    with native(blue) as dax:
        for client in (dax, blue.client("dynamodb")):
            for method, request in requests.items():
                assert "of blue" in json.dumps(getattr(client, method)(**deepcopy(request))), method
    for method, request in requests.items():
        becomes_hit(getattr(blue.client("dynamodb"), method), request, "of blue")


def test_iam_and_sts_calls_never_get_the_rights_of_the_cache(site: Site, admin: Caller, tmp_path: Path) -> None:
    key = {"accessKeyId": "only-in-the-cache", "secretAccessKey": conformance.SECRET_KEY, "principal": "app"}
    (tmp_path / "keys.json").write_text(json.dumps({"credentials": [key]}))
    cache = Site(tmp_path, site.stack).cache("iam", admin)
    trust = policy({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"})
    role = admin.client("iam").create_role(RoleName=unique("role"), AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    for caller, expected in [
        (admin.new_user(allow(["iam:CreateUser", "sts:AssumeRole"])).at(cache), None),
        (admin.new_user().at(cache), "AccessDenied"),
        (Caller(cache, key["accessKeyId"]), "InvalidClientTokenId"),
    ]:
        assert refusal(caller.client("iam").create_user, UserName=unique("user")) == expected
        assert refusal(caller.client("sts").assume_role, RoleArn=role, RoleSessionName="app") == expected


def test_a_revocation_reaches_open_connections_and_sidecars(
    site: Site, admin: Caller, replica: str, table: Json
) -> None:
    user = admin.new_user(allow("dynamodb:GetItem")).at(replica)
    local = user.at(site.sidecar("static", replica, *key_flags(user)))
    with native(user) as direct, native(local) as nearby:
        becomes_hit(local.client("dynamodb").get_item, item(table))
        assert [refusal(dax.get_item, **item(table)) for dax in (direct, nearby)] == [None, None]
        admin.client("iam").delete_access_key(UserName=user.name, AccessKeyId=user.key)
        eventually(lambda: all(refusal(dax.get_item, **item(table)) for dax in (direct, nearby)), seconds=5)


def test_a_deny_reaches_the_sidecar_of_an_administrator(site: Site, admin: Caller, replica: str, table: Json) -> None:
    local = admin.at(site.sidecar("root", replica, *key_flags(admin)))
    becomes_hit(local.client("dynamodb").get_item, item(table))
    deny = allow("dynamodb:GetItem", Effect="Deny", Principal="*", Condition=ONLY_MINE)
    admin.must("PutResourcePolicy", ResourceArn=table["TableArn"], Policy=policy(deny))
    eventually(lambda: code(local.call("GetItem", item(table))) == DENIED, seconds=5)
    put(local, table, "mine", "written through")
    assert code(local.call("GetItem", item(table))) == DENIED
    becomes_hit(local.client("dynamodb").get_item, item(table, "theirs"), SECRET)


def test_a_pod_gets_hits_within_its_rights(site: Site, admin: Caller, replica: str, table: Json) -> None:
    app = pod(site, admin, replica, allow("dynamodb:GetItem", Condition=ONLY_MINE), allow("dynamodb:PutItem"))
    with native(app) as dax:
        eventually(lambda: dax.get_item(**item(table)) and site.has_event(app.name, f"{app.name}/app", '"hit"'))
    assert (site.folder / app.name / "data/attribute-lists-2").exists()
    read = app.client("dynamodb").get_item
    put(admin.at(replica), table, "mine", "changed")
    becomes_hit(read, item(table), "changed")
    narrower = session_of(site, app, Policy=policy(allow("dynamodb:PutItem")))
    assert code(narrower.call("GetItem", item(table))) == DENIED
    assert code(replace(app, secret="wrong").call("GetItem", item(table))) == "InvalidSignatureException"

    put(app, table, "theirs", "written through")
    assert refusal(read, **item(table, "theirs")) == DENIED
    put(admin.at(replica), table, "theirs", "hidden from the feed")
    opposite = policy(allow("dynamodb:GetItem"), allow("dynamodb:GetItem", Effect="Deny", Condition=ONLY_MINE))
    admin.client("iam").put_role_policy(RoleName=app.name, PolicyName="rights", PolicyDocument=opposite)
    eventually(lambda: refusal(read, **item(table)) == DENIED, seconds=5)
    becomes_hit(read, item(table, "theirs"), "hidden from the feed")


@pytest.mark.long
def test_hits_return_after_a_role_is_recreated(site: Site, admin: Caller, replica: str, table: Json) -> None:
    rights, iam = allow("dynamodb:GetItem"), admin.client("iam")
    app = pod(site, admin, replica, rights)
    trust = json.dumps(iam.get_role(RoleName=app.name)["Role"]["AssumeRolePolicyDocument"])
    iam.delete_role_policy(RoleName=app.name, PolicyName="rights")
    iam.delete_role(RoleName=app.name)
    iam.create_role(RoleName=app.name, AssumeRolePolicyDocument=trust)
    iam.put_role_policy(RoleName=app.name, PolicyName="rights", PolicyDocument=policy(rights))
    eventually(lambda: (site.folder / app.name / "log").read_text().count("assumed the role") == 2)
    becomes_hit(session_of(site, app).client("dynamodb").get_item, item(table))
    assert code(app.call("GetItem", item(table))) == "UnrecognizedClientException"


def test_the_feed_names_only_items_that_the_key_may_read_whole(admin: Caller, replica: str, table: Json) -> None:
    def follow(user: Caller, cursor: bytes) -> bytes:
        name = table["TableName"].encode()
        status, answer = user.send(
            "dynamodb", "POST", "/v1/follow", b"\1" + cursor + bytes([0, 1, len(name)]) + name, {}
        )
        assert status == 200
        return answer

    cases: list[tuple[list[Json], list[str]]] = [
        ([allow("dynamodb:GetItem")], ["mine", "theirs"]),
        ([allow("dynamodb:GetItem", Condition=ONLY_MINE)], ["mine"]),
        (limited_rights(), []),
        ([], []),
    ]
    for rights, expected in cases:
        user = admin.new_user(*rights).at(replica)
        cursor = follow(user, b"\0")[1:-3]
        for key in ("mine", "theirs"):
            put(admin.at(replica), table, key, "changed")
        changes = follow(user, b"\1" + cursor)
        assert [key for key in ("mine", "theirs") if key.encode() in changes] == expected
        assert user.send("dynamodb", "POST", "/v1/access", b"{}", {})[0] == 404


@pytest.mark.parametrize("has_key", [True, False])
def test_attribute_names_outlive_a_restart_and_are_in_no_file_unless_encryption_is_off(
    site: Site, admin: Caller, tmp_path: Path, has_key: bool
) -> None:
    marker, ports = unique("marker"), free_ports(3)
    names = [unique("cache"), unique("sidecar"), unique("direct")]
    writes = [{"PutRequest": {"Item": strings(pk=key, **{marker + key: marker})}} for key in "ab"]
    with ExitStack() as stack:
        store = admin.at(stack.enter_context(started(tmp_path)).url("api")) if has_key else admin
        table = store.new_table()
        batch = {table["TableName"]: writes}

        def start() -> list[str]:
            cache = site.cache(names[0], store, *AUDITED, port=ports[0])
            flags = [*key_flags(admin), *AUDITED]
            sidecar = site.sidecar(names[1], cache, *flags, port=ports[1])
            # Unlike a cache, the store does not tell a sidecar its Region.
            direct = site.sidecar(names[2], store.url, *flags, f"--region={conformance.REGION}", port=ports[2])
            return [cache, sidecar, direct]

        clients = [stack.enter_context(native(admin.at(url))) for url in start()]
        assert [refusal(dax.batch_write_item, RequestItems=batch) for dax in clients] == [None] * 3
        site.stack.close()
        start()
        eventually(lambda: not any(refusal(dax.batch_write_item, RequestItems=batch) for dax in clients))
        for dax in clients:
            assert dax.get_item(**item(table, "b"))["Item"] == writes[1]["PutRequest"]["Item"]
        site.stack.close()
    files = [path for name in names for path in (site.folder / name).rglob("*") if path.is_file()]
    marked = [path.name for path in files if marker.encode() in path.read_bytes()]
    assert (len(files), marked) == (9, [] if has_key else ["attribute-lists"] * 3)


def test_required_tls_closes_the_plain_port(site: Site, admin: Caller, table: Json, tmp_path: Path) -> None:
    tls, [port] = issue(tmp_path / "tls"), free_ports(1)
    plain = admin.at(site.cache("tls", admin, f"--tls-dir={tls}", f"--tls-listen=127.0.0.1:{port}", "--require-tls"))
    assert "requires TLS" in json.dumps(plain.call("GetItem", item(table)))
    assert plain.send("dynamodb", "GET", "/", b"", {})[0] == 200
    with pytest.raises(ClientError), native(plain) as dax:
        dax.get_item(**item(table))
    user = admin.new_user(allow("dynamodb:*", Condition={"Bool": {"aws:SecureTransport": "true"}}))
    secure = user.at(f"https://127.0.0.1:{port}").client("dynamodb", verify=str(tls / "ca.crt"))
    becomes_hit(secure.get_item, item(table))
    secure.delete_item(**item(table))


def test_a_key_of_kind_cache_learns_of_expiry_and_says_that_it_cannot_elect(site: Site, tmp_path: Path) -> None:
    keys, name = tmp_path / "keys.json", unique("cache")
    root = {"accessKeyId": conformance.ACCESS_KEY, "secretAccessKey": conformance.SECRET_KEY, "principal": "root"}
    own = {"accessKeyId": "cache", "secretAccessKey": "of-the-cache", "principal": "cache", "kind": "cache"}
    keys.write_text(json.dumps({"credentials": [root, own]}))
    peer, [ops] = free_address(), free_ports(1)
    flags = [f"--credentials-file={keys}", f"--cache-metrics=127.0.0.1:{ops}"]
    store = Caller(site.store(unique("store"), *flags))
    limited = replace(store, key="cache", secret="of-the-cache")
    assert limited.must("DescribeTimeToLive", TableName=store.new_table()["TableName"])

    flags = [f"--credentials-file={keys}", f"--peer-listen={peer}", f"--peers={name}={peer}", f"--node-name={name}"]
    flags += ["--insecure-peers", "--lease-table=leases", *key_flags(limited)]
    site.start(DaxProxy("serve", tmp_path / "cache", store.url, *flags, ops=ops, env={}))
    eventually(lambda: b"may not use --lease-table" in urlopen(f"http://127.0.0.1:{ops}/readyz", timeout=30).read())
    stator = Stator("--endpoint", store.url)
    eventually(lambda: "serves no hits: its key may not use --lease-table" in stator("status", code=None).out)


def test_a_revoked_key_closes_cached_items(site: Site, admin: Caller, tmp_path: Path) -> None:
    with with_vault(tmp_path, 1) as (region, vault), ExitStack() as stack:
        store = admin.at(region.url("api"))
        table, cached = store.new_table(**under("mine")), admin.at(site.cache("vault", store))
        put(store, table, "theirs", "yes")
        callers = [
            cached,
            admin.at(site.sidecar("vault-pod", cached.url, *key_flags(admin))),
            pod(site, store, cached.url, allow("dynamodb:*")),
        ]
        name, key = table["TableName"], strings(pk="theirs")
        query = {"KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": {":k": key["pk"]}}
        requests: dict[str, Json] = {
            "get_item": item(table, "theirs"),
            "batch_get_item": {"RequestItems": {name: {"Keys": [key]}}},
            "query": {"TableName": name, **query},
            "scan": {"TableName": name},
        }

        def reads_of(clients: list[Any]) -> list[tuple[Callable[..., Json], Json]]:
            return [(getattr(client, method), request) for client in clients for method, request in requests.items()]

        reads = reads_of([caller.client("dynamodb") for caller in callers])
        native_reads = reads_of([stack.enter_context(native(caller)) for caller in callers])
        for read, request in reads:
            becomes_hit(read, request)
        assert not any(refusal(read, **request) for read, request in native_reads)
        vault.status = 403
        eventually(lambda: code(store.call("GetItem", item(table))))
        eventually(lambda: all(refusal(read, **request) for read, request in reads), seconds=5)
        closed = code(store.call("GetItem", item(table)))
        assert {refusal(read, **request) for read, request in reads + native_reads} == {closed}
        vault.status = 200
        eventually(lambda: code(store.call("GetItem", item(table))) is None)
        for read, request in reads:
            becomes_hit(read, request)
        assert not any(refusal(read, **request) for read, request in native_reads)
