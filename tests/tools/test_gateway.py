"""`stator gateway` in front of a node that checks signatures, set up as the manual says."""

import contextlib
import json
import os
import runpy
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import urllib3
import yaml
from access_support import Caller, allow, policy, strings
from cli_support import Stator, environment, eventually
from conftest import ROOT, conformance
from console_support import HOSTILE, labelled, press
from playwright.sync_api import Page, expect
from regions import paired
from regions_support import PORTS
from target_support import started

pytestmark = pytest.mark.extended

pytest_plugins = ["console_fixtures"]

EXAMPLE = ROOT / "examples/session-app/todo"
BLOCKS = [it.split("```")[0] for it in (ROOT / "docs/how-to/serve-rest-routes.md").read_text().split("```sh")[1:]]
issue = runpy.run_path(str(EXAMPLE / "issuer.py"))["token"]
ALL_METHODS = ["GET", "PUT", "PATCH", "DELETE"]


@dataclass(frozen=True)
class Gateway:
    url: str
    page_port: int
    folder: Path
    root: Caller
    token: str = ""

    def user(self, name: str, **claims: object) -> "Gateway":
        return replace(self, token=issue(self.folder / "issuer.pem", name, **claims))

    def send(self, line: str, body: object = None, **headers: str) -> urllib3.BaseHTTPResponse:
        """`line` is a method and a path. A body that is not bytes is sent as JSON."""
        method, path = line.split()
        given = {"content_type": "application/json", "authorization": f"Bearer {self.token}"} | headers
        named = {name.replace("_", "-"): value for name, value in given.items() if value}
        # The gateway closes a connection whose body it has not read, and a next request could already be on its way.
        named["connection"] = "close"
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)
        return urllib3.request(method, self.url + path, body=data, headers=named, retries=False, timeout=30)

    def __call__(self, status: int, line: str, body: object = None, **headers: str) -> Any:
        answer = self.send(line, body, **headers)
        assert answer.status == status, (line, answer.data)
        return answer.json() if answer.data else None


def shell(script: str, folder: Path, endpoint: str) -> str:
    path = os.pathsep.join([str(Path(os.environ["STATOR_CLI"]).parent), os.environ["PATH"]])
    variables = environment(AWS_ENDPOINT_URL=endpoint, AWS_DEFAULT_REGION=conformance.REGION, PATH=path)
    return subprocess.check_output(["bash", "-ec", script], cwd=folder, env=variables, text=True, timeout=120)


@contextlib.contextmanager
def serving(folder: Path, endpoint: str, *flags: str) -> Iterator[str]:
    """The gateway's environment has the root key, which it must never use."""
    port, stator = next(PORTS), Stator(f"--endpoint={endpoint}")
    command = [*stator.command, "gateway", f"--config={folder / 'routes.yaml'}", f"--listen=127.0.0.1:{port}", *flags]
    with started(command, folder / "log", stator.environment, port):
        yield f"http://127.0.0.1:{port}"


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Gateway]:
    """Has the routes of the example, and further ones onto a table that all users may use."""
    folder, page_port = shutil.copytree(EXAMPLE, tmp_path_factory.mktemp("gateway") / "todo"), next(PORTS)
    with paired(folder, PORTS, names=("us-east-1",), key=(conformance.ACCESS_KEY, conformance.SECRET_KEY)) as [region]:
        root = Caller(region.url("api"))
        shell(BLOCKS[0], folder, root.url)
        shell("stator create-table shared id:B at:N --index by-color=color", folder, root.url)
        rights = policy(allow("dynamodb:*", "arn:aws:dynamodb:*:*:table/shared*"))
        root.client("iam").put_role_policy(RoleName="todo-user", PolicyName="shared", PolicyDocument=rights)
        shell("stator create-table profiles id", folder, root.url)
        limits = {
            "ForAllValues:StringEquals": {"dynamodb:Attributes": ["id", "name", "look", "_etag"]},
            "StringEqualsIfExists": {"dynamodb:Select": "SPECIFIC_ATTRIBUTES", "dynamodb:ReturnValues": "NONE"},
        }
        actions, profiles = ["dynamodb:GetItem", "dynamodb:UpdateItem"], "arn:aws:dynamodb:*:*:table/profiles"
        rights = policy(allow(actions, profiles, Condition=limits))
        root.client("iam").put_role_policy(RoleName="todo-user", PolicyName="profiles", PolicyDocument=rights)
        config = yaml.safe_load((folder / "routes.yaml").read_text())
        shared = {"table": "shared", "key": ["id", "at"], "types": {"id": "B", "at": "N", "tags": "SS"}}
        config["allowedOrigins"] = [f"http://127.0.0.1:{page_port}"]
        config["routes"] += [
            {**shared, "path": "/v1/shared", "methods": ALL_METHODS},
            {**shared, "path": "/v1/inbox", "methods": ["PATCH"]},
            {"path": "/v1/colors", "table": "shared", "index": "by-color", "key": ["color"], "methods": ["GET"]},
        ]
        # As Windows PowerShell saves it.
        (folder / "routes.yaml").write_text(yaml.dump(config), encoding="utf-16", newline="\r\n")
        with serving(folder, root.url) as url:
            yield Gateway(url, page_port, folder, root)


def test_two_users_cannot_see_or_change_each_other(gateway: Gateway) -> None:
    shell(BLOCKS[1].replace("localhost:8090", gateway.url), gateway.folder, gateway.root.url)
    ann, bob = gateway.user("ann"), gateway.user("bob")
    for line in ["GET /todos/ann", *(f"{method} /todos/ann/{task}" for method in ALL_METHODS for task in "12")]:
        for other in (bob, gateway.user("*")):
            other(403, line, {})
    bob(400, "PUT /todos/bob/1", {"owner": "ann"})
    bob(400, f"GET /todos/bob?cursor={ann(200, 'GET /todos/ann?limit=1')['cursor']}")
    assert bob(200, "GET /todos/bob") == {"items": []}
    assert ann(200, "GET /todos/ann") == {"items": [{"owner": "ann", "id": "1", "title": "Buy milk", "done": True}]}


def test_nothing_is_open_without_a_valid_token(gateway: Gateway) -> None:
    ann, bob = gateway.user("ann"), gateway.user("bob")
    forged = replace(ann, token=f"{ann.token.rpartition('.')[0]}.{bob.token.rpartition('.')[2]}")
    ann(200, "GET /todos/ann")
    ann(401, "GET /todos/ann", authorization="")
    strangers = [gateway.user("ann", **it) for it in ({"aud": "other"}, {"iss": "https://other.example"}, {"exp": 1})]
    for caller in (forged, replace(ann, token="text"), *strangers):
        caller(401, "GET /todos/ann")
    assert ann.token not in (gateway.folder / "log").read_text()


@pytest.mark.long
def test_a_session_ends_with_its_token(gateway: Gateway) -> None:
    ends = int(time.time()) + 10
    ann = gateway.user("ann", exp=ends)
    ann(200, "GET /todos/ann")
    eventually(lambda: time.time() > ends)
    ann(401, "GET /todos/ann")


def test_values_keep_their_types_and_digits(gateway: Gateway) -> None:
    ann, path, big = gateway.user("ann"), "/v1/shared/-_8/1.50", 10**38 - 1
    body = {"big": big, "tags": ["a"], "color": "red/ö", "deep": {"a": {"b": 1, "c": 2}}, HOSTILE: [None, HOSTILE]}
    item = {"id": "+/8=", "at": 1.5, **body}
    assert ann(200, f"PUT {path}", body) == ann(200, f"GET {path}") == item
    stored = gateway.root.must("GetItem", TableName="shared", Key={"id": {"B": "+/8="}, "at": {"N": "1.5"}})["Item"]
    assert (stored["big"], stored["tags"]) == ({"N": str(big)}, {"SS": ["a"]})
    eventually(lambda: ann(200, "GET /v1/colors/red%2F%C3%B6") == {"items": [item]})

    del item["big"], item["tags"]
    patched = ann(200, f"PATCH {path}", {"big": None, "tags": [], "deep": {"a": {"b": None, "d": 3}}})
    assert patched == item | {"deep": {"a": {"c": 2, "d": 3}}}
    ann(204, "PATCH /v1/inbox/-_8/1.5", {})
    ann(204, f"DELETE {path}")
    ann(404, f"PATCH {path}", {"a": 1})
    ann(404, f"GET {path}")


def test_an_access_token_needs_its_entry_and_a_role_that_trusts_it(gateway: Gateway) -> None:
    iam, path = gateway.root.client("iam"), "/todos/kim/1"
    cognito = gateway.user("kim", aud=None, client_id="app", scope="todos/write")
    keycloak = gateway.user("kim", aud="account", azp="app", scope="email todos/write")
    assert "issued-to:app" in cognito(401, f"PUT {path}", {})["detail"]
    provider = "arn:aws:iam::000000000000:oidc-provider/login.example"
    iam.add_client_id_to_open_id_connect_provider(OpenIDConnectProviderArn=provider, ClientID="issued-to:app")
    keycloak(403, f"PUT {path}", {})
    trust = json.loads((EXAMPLE / "trust.json").read_text())
    condition = {
        "StringEquals": {"login.example:aud": "issued-to:app"},
        "ForAnyValue:StringEquals": {"login.example:scope": "todos/write"},
    }
    trust["Statement"].append(trust["Statement"][0] | {"Condition": condition})
    iam.update_assume_role_policy(RoleName="todo-user", PolicyDocument=json.dumps(trust))
    cognito(200, f"PUT {path}", {})
    gateway.user("kim", aud="account", azp="app", scope="todos/write")(200, f"PUT {path}", {})
    gateway.user("kim", aud="account", azp="app", scope="todos/read")(403, f"PUT {path}", {})
    gateway.user("kim", aud="account", azp="other", scope="todos/write")(401, f"PUT {path}", {})


def test_a_write_keeps_the_types_that_json_cannot_show(gateway: Gateway) -> None:
    fay, path, key = gateway.user("fay"), "/todos/fay/1", strings(owner="fay", id="1")
    inner = {"roles": {"SS": ["a", "b"]}, "list": {"L": [{"NS": ["1"]}, {"B": "AP8="}, {"S": "AP8="}]}}
    item = key | {"extra": {"M": inner}, "keys": {"BS": ["AA=="]}, "words": {"L": [{"S": "a"}]}}
    for method, has_etag in (("PUT", True), ("PUT", False), ("PATCH", False)):
        gateway.root.must("PutItem", TableName="todos", Item=item)
        got = fay.send(f"GET {path}")
        fay(200, f"{method} {path}", got.json() | {"title": "new"}, if_match=got.headers["etag"] if has_etag else "")
        stored = gateway.root.must("GetItem", TableName="todos", Key=key, ConsistentRead=True)["Item"]
        assert stored == item | {"title": {"S": "new"}, "_etag": stored["_etag"]}
    fay(200, f"PATCH {path}", {"extra": {"roles": ["a", "b", "c"], "list": ["first", [1]]}, "keys": [1, 1]})
    stored = gateway.root.must("GetItem", TableName="todos", Key=key, ConsistentRead=True)["Item"]
    assert stored["extra"]["M"] == {"roles": {"SS": ["a", "b", "c"]}, "list": {"L": [{"S": "first"}, {"NS": ["1"]}]}}
    assert "L" in stored["keys"]


def test_the_elements_of_a_list_keep_their_types_when_it_shifts(gateway: Gateway) -> None:
    ida, path, key = gateway.user("ida"), "/todos/ida/1", strings(owner="ida", id="1")
    twins = [{"SS": ["z"]}, {"L": [{"S": "z"}]}]
    rows = [{"M": {"n": {"S": "one"}}}, {"M": {"n": {"S": "two"}, "blob": {"B": "eHl6"}}}]
    item = key | {"shifted": {"L": [{"S": "first"}, *twins]}, "edited": {"L": twins}, "rows": {"L": rows}}
    gateway.root.must("PutItem", TableName="todos", Item=item)
    patch = {"shifted": [["z"], ["z"]], "edited": [["y", "z"], ["z"]], "rows": [{"n": "TWO", "blob": "eHl6"}]}
    ida(200, f"PATCH {path}", patch)
    stored = gateway.root.must("GetItem", TableName="todos", Key=key, ConsistentRead=True)["Item"]
    assert stored["shifted"]["L"] == twins
    assert stored["edited"]["L"] == [{"SS": ["y", "z"]}, twins[1]]
    assert stored["rows"]["L"] == [{"M": {"n": {"S": "TWO"}, "blob": {"B": "eHl6"}}}]


def test_patches_of_different_nested_members_do_not_conflict(gateway: Gateway) -> None:
    gus, path, votes = gateway.user("gus"), "/todos/gus/1", {f"k{at}": at for at in range(160)}
    gus(200, f"PUT {path}", {"votes": "none yet"})
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda name: gus(200, f"PATCH {path}", {"votes": {"of": {name: votes[name]}}}), votes))
    assert gus(200, f"GET {path}")["votes"] == {"of": votes}
    # Too many for their paths, and then an empty map, which changes only what is no map.
    assert gus(200, f"PATCH {path}", {"votes": {"of": dict.fromkeys(votes), "n": 1}})["votes"] == {"of": {}, "n": 1}
    assert gus(200, f"PATCH {path}", {"votes": {"of": {}, "n": {}}})["votes"] == {"of": {}, "n": {}}
    gus(404, "PATCH /todos/gus/2", {"votes": {"a": 1}})


def test_a_route_with_attributes_neither_shows_nor_changes_others(gateway: Gateway, tmp_path: Path) -> None:
    config = yaml.safe_load((EXAMPLE / "routes.yaml").read_text())
    config["routes"][0]["attributes"] = ["title", "done"]
    listed = {"table": "profiles", "key": ["id"], "methods": ["GET", "PUT", "PATCH"], "attributes": ["name", "look"]}
    config["routes"].append({"path": "/api/v1.0/profiles", **listed})
    (tmp_path / "routes.yaml").write_text(yaml.dump(config))
    gateway.root.must("PutItem", TableName="profiles", Item=strings(id="hal", name="Hal", internal="secret"))
    gateway.root.must("PutItem", TableName="todos", Item=strings(owner="hal", id="1", internal="secret"))
    with serving(tmp_path, gateway.root.url) as url:
        hal, path = replace(gateway.user("hal"), url=url), "/api/v1.0/profiles/hal"
        assert hal(200, "GET /todos/hal") == {"items": [{"owner": "hal", "id": "1"}]}
        got = hal.send(f"GET {path}")
        assert got.json() == {"id": "hal", "name": "Hal"}
        patched = hal(200, f"PATCH {path}", {"look": {"hat": 1}}, if_match=got.headers["etag"])
        assert patched == {"id": "hal", "name": "Hal", "look": {"hat": 1}}
        hal(412, f"PUT {path}", {}, if_match=got.headers["etag"])
        put = hal.send(f"PUT {path}", {"name": "H."})
        hal(304, f"GET {path}", if_none_match=put.headers["etag"])
        assert "internal" in hal(400, f"PATCH {path}", {"internal": None})["detail"]
    stored = gateway.root.must("GetItem", TableName="profiles", Key=strings(id="hal"), ConsistentRead=True)["Item"]
    assert stored == strings(id="hal", name="H.", internal="secret") | {"_etag": stored["_etag"]}


def test_stalled_uploads_hold_up_only_their_user(gateway: Gateway) -> None:
    ida, jo = gateway.user("ida"), gateway.user("jo")
    head = f"PUT /todos/ida/1 HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {ida.token}\r\n"
    head += "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n"
    ida(200, "GET /todos/ida")
    with contextlib.ExitStack() as uploads:
        for _ in range(256):
            connection = socket.create_connection(("127.0.0.1", int(gateway.url.rpartition(":")[2])))
            uploads.enter_context(connection).sendall(head.encode())
        eventually(lambda: ida.send("PUT /todos/ida/2", {}).status == 429)
        jo(200, "PUT /todos/jo/1", {})
    eventually(lambda: ida.send("PUT /todos/ida/2", {}).status == 200)


def test_an_allowed_origin_may_send_any_header(gateway: Gateway) -> None:
    asked = {"access_control_request_method": "GET", "access_control_request_headers": "authorization,traceparent"}
    answer = gateway.send("OPTIONS /todos/ann", origin=f"http://127.0.0.1:{gateway.page_port}", **asked)
    assert answer.headers["access-control-allow-headers"] == "authorization,traceparent"


def test_pages_have_each_item_of_the_range_once(gateway: Gateway) -> None:
    cy = gateway.user("cy")
    for key in ("a", "b1", "b2", "b3", "c"):
        cy(200, f"PUT /todos/cy/{key}", {})
    ranges = {"beginsWith=b": "b1 b2 b3", "from=b2&to=c": "b2 b3 c", "to=b2&descending=true": "b2 b1 a", "from=c": "c"}
    for query, expected in ranges.items():
        pages = [cy(200, line := f"GET /todos/cy?limit=2&{query}")]
        while cursor := pages[-1].get("cursor"):
            pages.append(cy(200, f"{line}&cursor={cursor}"))
        assert [item["id"] for page in pages for item in page["items"]] == expected.split()
        assert len(pages[0]["items"]) <= 2


def test_one_writer_wins_with_an_etag(gateway: Gateway) -> None:
    dee, path = gateway.user("dee"), "/todos/dee/1"
    etag = dee.send(f"PUT {path}", {}, if_none_match="*").headers["etag"]
    dee(412, f"PUT {path}", {}, if_none_match="*")
    dee(304, f"GET {path}", if_none_match=etag)
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda at: dee.send(f"PATCH {path}", {f"new {at}": 1}, if_match=etag), range(8)))
    assert sorted(answer.status for answer in answers) == [200] + 7 * [412]

    etag = dee.send(f"GET {path}").headers["etag"]
    change = {"UpdateExpression": "SET title = :t", "ExpressionAttributeValues": {":t": {"S": "by an SDK"}}}
    gateway.root.must("UpdateItem", TableName="todos", Key=strings(owner="dee", id="1"), **change)
    dee(412, f"DELETE {path}", if_match=etag)
    dee(204, f"DELETE {path}", if_match=dee.send(f"GET {path}").headers["etag"])


def test_bad_input_gets_its_cause(gateway: Gateway) -> None:
    eve, put = gateway.user("eve"), "PUT /todos/eve/1"
    for status, line, body, cause in (
        (400, put, b"{", "not JSON"),
        (400, put, b'{"a": "\xe4"}', "not UTF-8"),
        (400, put, b'{"a": "\\ud83d"}', "surrogate"),
        (400, put, b'{"a":[' + b'{"x":1},' * 130_000 + b"1]}", "size"),
        (400, put, [], "must be a JSON object"),
        (400, put, {"done": "yes"}, '"done" must be true or false'),
        (400, put, {"_etag": "mine"}, "reserved"),
        (400, put, {"a": 10**39 - 1}, "38"),
        (400, put, {"a": "x" * 500_000}, "size"),
        (413, put, {"a": "x" * 2**20}, "1 MiB"),
        (400, "GET /todos/eve?limit=0", None, "limit must be"),
        (400, "GET /todos/eve?done=true", None, "unknown parameter"),
        (400, "GET /todos/eve?cursor=x", None, "cursor"),
        (400, "GET /v1/shared/AA/x", None, "must be a number"),
        (404, "GET /todos", None, "route"),
        (405, "GET /v1/inbox/AA/1", None, "method"),
    ):
        assert cause in eve(status, line, body)["detail"]
    eve(415, put, {}, content_type="text/plain")
    eve(404, "GET /todos/eve/1")


def test_an_outage_is_not_blamed_on_the_caller(gateway: Gateway) -> None:
    with serving(gateway.folder, f"http://127.0.0.1:{next(PORTS)}", f"--sts-endpoint={gateway.root.url}") as url:
        assert "may have taken effect" in replace(gateway.user("ann"), url=url)(503, "PUT /todos/ann/3", {})["detail"]
    with serving(gateway.folder, f"http://127.0.0.1:{next(PORTS)}") as url:
        assert "cannot be checked" in replace(gateway.user("ann"), url=url)(503, "GET /todos/ann")["detail"]


def test_a_mistake_in_the_routes_stops_the_start(gateway: Gateway, tmp_path: Path) -> None:
    for old, new, cause in (
        ("methods", "method", "unknown field `method`"),
        (':8080"', ':8080/"', "final slash"),
        ("/todos", "/todos/{id}", "appends the key"),
        ("routes:", "routes:\n  - {path: /todos/all, table: abc, key: [a], methods: [GET]}", "overlap"),
    ):
        (tmp_path / "routes").write_text((EXAMPLE / "routes.yaml").read_text().replace(old, new))
        assert cause in Stator("--endpoint", gateway.root.url)("gateway", "--config", tmp_path / "routes", code=1).err


def test_the_page_of_the_example_keeps_a_list_for_each_user(gateway: Gateway, page: Page) -> None:
    def sign_in(user: str) -> None:
        labelled(page, "Gateway").fill(gateway.url)
        labelled(page, "Token").fill(gateway.user(user).token)
        press(page, "Sign in")
        expect(page.locator("h2")).to_have_text(f"Tasks of {user}")

    server = [sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={EXAMPLE}", str(gateway.page_port)]
    with started(server, gateway.folder / "page.log", port=gateway.page_port):
        page.goto(f"http://127.0.0.1:{gateway.page_port}")
    sign_in("zoë|1")
    labelled(page, "New task").fill(HOSTILE)
    press(page, "Add")
    page.get_by_role("checkbox").click()
    expect(page.get_by_role("checkbox")).to_be_checked()
    sign_in("yan")
    expect(page.locator("li")).to_have_count(0)
    sign_in("zoë|1")
    expect(page.locator("li span")).to_have_text(HOSTILE)
    press(page, "Delete")
    expect(page.locator("li")).to_have_count(0)
    foreign = gateway.send("OPTIONS /todos/ann", origin="https://other.example", access_control_request_method="GET")
    assert "access-control-allow-origin" not in foreign.headers


@pytest.mark.long
@pytest.mark.skipif("STATOR_CLIENTS" not in os.environ, reason="needs the programs of client-requirements.txt")
def test_schemathesis_finds_no_answer_outside_the_openapi_document(gateway: Gateway, tmp_path: Path) -> None:
    command = [f"{os.environ['STATOR_CLIENTS']}/schemathesis", "run", f"{gateway.url}/openapi.json", "--seed=1"]
    command += [f"--header=Authorization: Bearer {gateway.user('0').token}", "--max-examples=40"]
    # A schema cannot say that a cursor comes from a page, or that the keys in path and body agree.
    command += ["--checks=all", "--exclude-checks=positive_data_acceptance", "--suppress-health-check=all"]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=1200)
