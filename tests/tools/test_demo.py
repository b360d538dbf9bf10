"""`cargo xtask demo`, with the programs that have been built."""

import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import urllib.request

import harness
import pytest
from cli_support import eventually
from conftest import conformance

pytestmark = pytest.mark.extended

PORTS = 15
SECONDS = 240


def is_free(port):
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


@pytest.fixture
def ports():
    for _ in range(100):
        [first] = harness.free_ports(1)
        row = range(first, first + PORTS)
        if row[-1] in harness.PORTS and all(map(harness.reserve, row[1:])):
            return row
    raise RuntimeError(f"no {PORTS} free ports in a row")


@pytest.fixture
def start(tmp_path, ports):
    started = []

    def call(*flags, first_port=ports[0], **variables):
        command = [os.environ["STATOR_XTASK"], "demo", "--no-build", "--profile", "dev", "--python", sys.executable]
        command += ["--data-dir", tmp_path / "data", "--first-port", str(first_port), *flags]
        # The group stands for the terminal's: Ctrl-C reaches all of it.
        demo = subprocess.Popen(
            command,
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            start_new_session=True,
        )
        started.append(demo)
        return demo

    yield call
    for demo in started:
        demo.terminate()
        demo.wait(SECONDS)
    assert all(map(is_free, ports)), "a program of the demo still runs"


def screen_of(demo, code=0):
    screen, _ = demo.communicate(timeout=SECONDS)
    assert demo.returncode == code, screen
    return screen


def read_until(demo, text):
    """Each step of the demo has a deadline of its own."""
    screen = ""
    while text not in screen:
        line = demo.stdout.readline()
        assert line, screen
        screen += line
    return screen


def figures(screen, title):
    [row] = [line.partition(title)[2] for line in screen.splitlines() if line.startswith("  ") and title in line]
    return [int(figure.replace(",", "")) for figure in re.findall(r"\d[\d,]*", row)]


def test_one_node_shows_the_times_serves_until_ctrl_c_and_keeps_its_data(start, ports, tmp_path):
    # The user's own settings for AWS must not lead the demo elsewhere.
    demo = start(AWS_PROFILE="absent", AWS_ENDPOINT_URL_DYNAMODB=f"http://127.0.0.1:{ports[-1]}")
    screen = read_until(demo, "AWS_SECRET_ACCESS_KEY")
    assert re.search(r"store +cache +cache, DAX protocol", screen)
    times = [figures(screen, title) for title in ("fastest", "median", "99th percentile")]
    assert [0 < fastest <= median <= slow for fastest, median, slow in zip(*times, strict=True)] == [True] * 3
    assert "not optimised" in screen

    logs = tmp_path / "data/logs"
    assert str(logs) in screen
    assert "INFO" not in screen
    assert ["INFO" in (logs / name).read_text() for name in ("node.log", "cache.log")] == [True, True]

    with urllib.request.urlopen(re.search(r"console +(\S+)", screen)[1], timeout=30) as page:
        assert page.headers.get_content_type() == "text/html"
    client = conformance.make_client(re.search(r"AWS_ENDPOINT_URL=(\S+)", screen)[1])
    assert client.scan(TableName="orders", ConsistentRead=True)["Count"] == 3
    os.killpg(demo.pid, signal.SIGINT)
    assert "the data stays in" in screen_of(demo)

    again = start()
    read_until(again, "AWS_SECRET_ACCESS_KEY")
    assert client.scan(TableName="orders", ConsistentRead=True)["Count"] == 6


def test_three_nodes_lose_no_write_when_one_is_killed(start, tmp_path):
    of_store, of_cache = screen_of(start("--nodes", "3", "--once")).split("the cache's primary dies")
    parts = [(of_store, "node", "effective configuration"), (of_cache, "cache", "starting node_id")]
    for screen, kind, at_start in parts:
        victim = re.search(rf"({kind}\S*) is killed", screen)[1]
        phases = [figures(screen, title) for title in ("nodes run", "is killed (SIGKILL)", "comes back")]
        acknowledged, retried, failed, _ = zip(*phases, strict=True)
        assert min(acknowledged) > 0
        assert retried[1] > 0, "the client of the dead node has noticed nothing"
        assert failed == (0, 0, 0)
        assert f"{sum(acknowledged):,} of {sum(acknowledged):,} acknowledged writes" in screen
        log = (tmp_path / f"data/cluster/logs/{victim}.log").read_text()
        assert (log.count(at_start), log.count("signal=Terminate")) == (2, 1)
    assert "this node is the primary" in log.rpartition(at_start)[0]


def test_a_key_of_other_types_is_timed_over_http_only(start, tmp_path):
    orders = (pathlib.Path(__file__).parents[2] / "examples/orders.yaml").read_text()
    manifest = tmp_path / "other.yaml"
    manifest.write_text(orders.replace("Type: S", "Type: B", 1).replace("Type: S", "Type: N", 1))
    screen = screen_of(start("--once", "--manifest", manifest))
    assert len(figures(screen, "median")) == 2


def test_the_operator_runs_only_once_the_shipped_manifest_is_edited(start, tmp_path):
    orders = (pathlib.Path(__file__).parents[2] / "examples/orders.yaml").read_text()
    manifest = tmp_path / "orders.yaml"
    manifest.write_text(orders)
    demo = start("--manifest", manifest)
    screen = read_until(demo, "AWS_SECRET_ACCESS_KEY")
    assert re.search(r"their logs are in .*\ntable orders is ACTIVE", screen), "update `is_orders` in xtask"
    client = conformance.make_client(re.search(r"DynamoDB API +(\S+)", screen)[1])
    manifest.write_text(orders + "  deletionProtectionEnabled: true\n")
    eventually(lambda: client.describe_table(TableName="orders")["Table"]["DeletionProtectionEnabled"])


def test_a_misspelt_table_name_field_is_named_with_its_file(start, tmp_path):
    manifest = tmp_path / "typo.yaml"
    manifest.write_text("kind: Table\nspec:\n  tabelName: orders\n")
    assert f"{manifest} has no line `tableName: NAME`" in screen_of(start("--manifest", manifest), code=1)


def test_a_taken_port_is_named_before_anything_starts(start, ports, tmp_path):
    with socket.create_server(("127.0.0.1", ports[5])):
        screen = screen_of(start("--nodes", "3"), code=1)
    assert f"cannot listen on 127.0.0.1:{ports[5]}" in screen
    assert "--first-port" in screen
    assert not (tmp_path / "data").exists()


def test_a_second_demo_in_the_same_folder_is_refused_before_it_writes_logs(start, ports, tmp_path):
    read_until(start(), "AWS_SECRET_ACCESS_KEY")
    screen = screen_of(start(first_port=ports[7]), code=1)
    assert "another demo uses" in screen
    assert (tmp_path / "data/logs/node.log").read_text().count("effective configuration") == 1


def test_a_node_that_cannot_start_is_quoted_from_its_log(start, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/node").write_text("a file where its folder should be")
    screen = screen_of(start("--once"), code=1)
    assert "logs/node.log ends:" in screen
    assert "ERROR" in screen
