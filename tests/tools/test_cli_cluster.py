"""`stator status`, `drain`, `report`, `console` and the maintenance of nodes, with an endpoint."""

import http.client
import json
import pathlib
import shlex
import shutil
import signal
import tarfile
import urllib.parse

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from cli_support import DEADLINE_SECONDS, Stator, dev_node, eventually, rows
from conftest import conformance
from harness import DaxProxy, Member, free_ports, member_ports

pytestmark = pytest.mark.extended

LIST_TABLES = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "DynamoDB_20120810.ListTables"}


@pytest.fixture
def admin(cluster):
    return f"http://127.0.0.1:{cluster.ports[0][2]}"


@pytest.fixture
def stator(admin):
    """The program at the admin port of a cluster that has all its copies."""
    stator = Stator("--endpoint", admin)
    eventually(lambda: "3 of 3 ready" in stator("status", code=None).out)
    eventually(lambda: stator.json("status", code=None)["cluster"]["underReplicatedGroups"] == 0)
    return stator


def nodes(stator):
    return {node["name"]: node for node in stator.json("status", code=None)["cluster"]["nodes"]}


def test_a_profile_counts_as_in_the_aws_cli(cluster: conformance.Cluster, tmp_path: pathlib.Path) -> None:
    key = f"aws_access_key_id = {conformance.ACCESS_KEY}\naws_secret_access_key = {conformance.SECRET_KEY}\n"
    (tmp_path / "config").write_text(
        f"[profile plain]\nendpoint_url = {cluster.url}\ns3 =\n  endpoint_url = wrong\n{key}"
        f"[profile nested]\nendpoint_url = wrong\nservices = ours\n{key}"
        f"[services ours]\ndynamodb =\n  endpoint_url = {cluster.url}\ns3 =\n  endpoint_url = wrong\n"
    )
    variables = {"AWS_CONFIG_FILE": str(tmp_path / "config"), "AWS_ACCESS_KEY_ID": "unknown"}
    Stator(**variables)("tables", "--profile=plain", "--endpoint", cluster.url)
    for profile in ["plain", "nested"]:
        Stator(**variables)("tables", "--profile", profile)
    assert "UnrecognizedClient" in Stator(**variables, AWS_PROFILE="plain")("tables", code=1).err
    overridden = Stator("--profile=plain", **variables, AWS_ENDPOINT_URL="other")
    assert '"other" is not' in overridden("tables", code=1).err
    overridden("tables", "--endpoint-url", cluster.url)


def test_a_wrong_scheme_or_port_gets_its_own_hint(cluster: conformance.Cluster) -> None:
    api, rpc = cluster.ports[0][:2]
    # On a busy machine an attempt can time out instead.
    eventually(lambda: "write http://" in Stator("--endpoint", f"https://127.0.0.1:{api}")("tables", code=1).err)
    eventually(lambda: "the RPC port" in Stator("--endpoint", f"http://127.0.0.1:{rpc}")("tables", code=1).err)


def test_status_says_what_is_wrong_and_what_to_do(stator, cluster):
    def printed(code, words):
        done = stator("status", "--groups", code=None)
        return done.returncode == code and words in done.out and done.out

    # A busy machine can cause warnings at any time.
    done = eventually(lambda: "3 of 3 ready" in (done := stator("status", "--groups", code=None)).out and done)
    has_findings = "warning:" in done.out or "error:" in done.out
    assert (done.returncode, "Nothing is wrong." in done.out) == ((3, False) if has_findings else (0, True))
    healthy = rows(done.out)
    assert [row[:3] for row in healthy if row[:1] == ["node-2"]] == [["node-2", "rack-2", "ready"]]
    assert any(row[:1] == ["0 (catalog)"] for row in healthy)
    try:
        cluster.nodes[2].stop()
        assert "to do: start it with its volume" in eventually(lambda: printed(3, "warning: node-2 does not answer"))
        assert "node-2 cannot be drained" in stator("drain", "node-2", code=1).err
        cluster.nodes[1].stop()
        eventually(lambda: printed(3, "bring back node-1 or node-2 with its volume"))
        status = stator.json("status", code=3)
        assert (status["isHealthy"], status["findings"][0]["severity"]) == (False, "error")
        assert status["findings"][0]["what"] == status["cluster"]["findings"][0]["what"]
    finally:
        for number in [1, 2]:
            if cluster.nodes[number].process.poll() is not None:
                cluster.nodes[number].spawn()


def test_a_wrong_port_key_or_region_is_explained(stator, cluster, admin):
    assert "--admin http://HOST:7001" in Stator("--endpoint", cluster.url)("status", code=1).err
    assert "Nodes:" in Stator("--endpoint", cluster.url, "--admin", admin)("status", code=None).out
    assert "hint: name the Region" in stator("tables", "--region", "mars-1", code=1).err
    wrong = Stator("--endpoint", admin, AWS_SECRET_ACCESS_KEY="wrong")
    assert "hint: set AWS_ACCESS_KEY_ID" in wrong("status", code=1).err
    assert "--namespace" in stator("logs", code=1).err


def test_status_shows_the_hits_of_a_cache_and_misses_one_that_is_gone(tmp_path):
    port, ops = free_ports(2)
    with dev_node(tmp_path / "node", f"--cache-metrics=127.0.0.1:{ops}") as url:
        stator, cached = Stator("--endpoint", url), Stator("--endpoint", f"http://127.0.0.1:{port}")
        table = conformance.create_table(conformance.make_client(url))
        stator("put", table, "pk=a")
        with DaxProxy("dev", tmp_path / "cache", url, port=port, ops=ops).killed_at_exit():

            def after_a_read():
                cached("get", table, "a")
                return [cache for cache in stator.json("status", code=None)["caches"] if cache["hits"] > 0]

            (cache,) = eventually(after_a_read)
            assert cache["misses"] > 0 and 0 < cache["usedBytes"] < cache["capacityBytes"]
            assert "CACHE NODE" in stator("status", code=None).out
            (row,) = stator.json("status", code=None)["cachedTables"]
            assert (row["table"], row["cache"], row["savedReadUnits"]) == (table, "item", row["hits"] / 2)
            assert row["hits"] > 0 and table in stator("status", "--hits", code=None).out
        assert f"warning: the cache at 127.0.0.1:{ops}" in stator("status", code=3).out


def test_a_report_of_an_endpoint_has_what_the_nodes_tell(stator, tmp_path):
    assert "missing: logs" in stator("report", cwd=tmp_path).err
    (file,) = tmp_path.iterdir()
    with tarfile.open(file, "r:gz") as archive:
        names = {name.split("/", 1)[1] for name in archive.getnames()}
    assert names >= {"status.txt", "status.json", "tables.json", "metrics/nodes/node-0.txt"}


def call(url, method, path, headers, body=None):
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc, timeout=DEADLINE_SECONDS)
    connection.request(method, path, body, headers)
    with connection.getresponse() as answer:
        return answer.status, answer.read()


def signed(host, method, path, service, headers, body=None):
    request = AWSRequest(method, f"http://{host}{path}", headers=headers, data=body)
    key = Credentials(conformance.ACCESS_KEY, conformance.SECRET_KEY)
    SigV4Auth(key, service, conformance.REGION).add_auth(request)
    return method, path, dict(request.headers), body


def test_the_console_passes_signed_calls_on_and_signs_nothing_itself(stator, cluster, admin, tmp_path):
    browser = tmp_path / "browser"
    browser.write_text(f'#!/bin/sh\necho "$1" > {tmp_path}/opened\n')
    browser.chmod(0o755)
    with Stator("--endpoint", cluster.url, "--admin", admin, BROWSER=str(browser)).started("console") as console:
        url = console.stdout.readline().strip()
        eventually(lambda: (tmp_path / "opened").exists() and (tmp_path / "opened").read_text() == url + "\n")
        assert call(url, "GET", "/console/", {})[0] == 200
        settings = json.loads(call(url, "GET", "/console/settings.json", {})[1])
        host = cluster.url.removeprefix("http://")
        assert (settings["signedHost"], settings["needsKey"], settings["hasAdminApi"]) == (host, True, True)
        assert b"TableNames" in call(url, *signed(host, "POST", "/", "dynamodb", LIST_TABLES, b"{}"))[1]
        assert b"node-2" in call(url, *signed(host, "GET", "/v1/cluster?a=b", "stator-admin", {}))[1]
        assert b"MissingAuthenticationToken" in call(url, "POST", "/", LIST_TABLES, b"{}")[1]
        console.send_signal(signal.SIGINT)
        assert console.wait(DEADLINE_SECONDS) == 130


def test_the_console_refuses_other_websites(cache):
    with Stator("--endpoint", cache).started("console", "--no-browser") as console:
        url = console.stdout.readline().strip()
        settings = json.loads(call(url, "GET", "/console/settings.json", {})[1])
        assert (settings["needsKey"], settings["hasAdminApi"]) == (False, False)

        def status(**headers):
            return call(url, "POST", "/", LIST_TABLES | headers, b"{}")[0]

        assert status(Origin=url.removesuffix("/console/")) == 200
        assert status(Origin="http://other.example") == 403
        assert status(Origin="http://other.example", Host="other.example") == 403


def test_scrub_reports_each_node(stator: Stator) -> None:
    # On a busy machine a replica can miss its comparison.
    done = eventually(lambda: (done := stator("scrub", code=None)).returncode == 0 and done)
    *results, verdict = done.out.splitlines()
    assert sorted(line.split(",")[0] for line in results) == [f"node-{number}: healthy" for number in range(3)]
    assert verdict == "All data is healthy"
    assert "continues if you stop" in done.err


def test_drain_moves_the_leaderships(stator):
    assert "it has node-0, node-1, node-2" in stator("drain", "../node-1", code=1).err

    def leaders():
        return {group["leader"] for group in stator.json("status", code=None)["cluster"]["groups"]} - {None}

    leader = eventually(leaders).pop()
    assert f"{leader} has handed over" in stator("drain", leader).out
    eventually(lambda: leader not in leaders())
    assert "Add another node first" in stator("drain", "node-1", "--replicas", code=1).err
    assert "Add another node first" in stator("remove-node", "node-1", "--no-wait", code=1).err


def test_drain_moves_the_replicas(stator, cluster):
    ports = member_ports()
    peers = {"node-0": f"127.0.0.1:{cluster.ports[0][1]}", "node-3": f"127.0.0.1:{ports['rpc']}"}
    with Member(cluster.folder, "node-3", "--rack=rack-0", ports=ports, peers=peers).killed_at_exit():
        eventually(lambda: nodes(stator).get("node-3", {}).get("replicas"))
        itself = Stator("--endpoint", f"http://127.0.0.1:{ports['admin']}")
        assert "--no-wait" in itself("drain", "node-3", "--replicas", code=1).err
        assert stator("drain", "node-3", "--cancel").out == "node-3 stays in the cluster\n"
        assert "--no-wait" in itself("remove-node", "node-3", code=1).err
        assert stator("keep-node", "node-3").out == "node-3 stays in the cluster\n"
        assert not nodes(stator)["node-3"]["isLeaving"]
        done = stator("drain", "node-3", "--replicas")
        assert "drain node-3 --cancel" in done.err and "node-3 has left" in done.out
        assert sorted(nodes(stator)) == ["node-0", "node-1", "node-2"]


def test_a_node_that_lost_its_volume_fails_the_scrub_and_is_replaced(
    stator: Stator, cluster: conformance.Cluster
) -> None:
    assert "it has node-0, node-1, node-2" in stator("replace-node", "../node-2", code=1).err
    cluster.nodes[2].stop()
    try:
        scrub = stator("scrub", "--no-wait", code=3).out
        assert "node-2: not checked" in scrub and "not verified as healthy: " in scrub
        shutil.rmtree(cluster.folder / "node-2")
    finally:
        cluster.nodes[2].spawn()
    remedy = f"{shlex.join(['stator', *stator.command[1:]])} replace-node node-2"
    eventually(lambda: remedy in stator("status", code=None).out)
    # The node may lack a leader for a moment, and the command is safe to repeat.
    done = eventually(lambda: (done := stator("replace-node", "node-2", code=None)).returncode == 0 and done)
    assert "node-2 is a new member" in done.out and "incarnation 2" in done.out
    cluster.nodes[2].wait_until_ready()
    eventually(lambda: nodes(stator)["node-2"]["incarnation"] == 2)
