"""`kubectl stator`, with a stand-in for kubectl in front of a real node."""

import base64
import json
import os
import pathlib
import shlex
import signal
import sys
import tarfile
import urllib.request

import boto3
import pytest
from cli_support import DEADLINE_SECONDS, Stator, eventually, rows
from harness import Member, write_credentials

pytestmark = pytest.mark.extended

KEY = {"AWS_ACCESS_KEY_ID": "planted-key-id", "AWS_SECRET_ACCESS_KEY": "planted/secret+key"}
POD, LOST_POD, CACHE_POD, OPERATOR_POD = "main-storage-b-0", "main-storage-a-0", "main-dax-0", "stator-operator-1"
MESH = {"name": "istio-proxy", "state": {"running": {}}, "restartCount": 0}
READY = {"conditions": [{"type": "Ready", "status": "True"}]}


@pytest.fixture(scope="module")
def ports(tmp_path_factory):
    """Those of a node in the Region berlin-1 that has the table `orders` and takes only `KEY`."""
    folder = tmp_path_factory.mktemp("plugin")
    write_credentials(folder, KEY["AWS_ACCESS_KEY_ID"], KEY["AWS_SECRET_ACCESS_KEY"])
    with Member(folder, POD, "--rack=b", "--region=berlin-1").killed_at_exit() as node:
        api, admin = node.ports["api"], node.ports["admin"]
        client = boto3.client(
            "dynamodb",
            "berlin-1",
            endpoint_url=f"http://127.0.0.1:{api}",
            **{name.lower(): value for name, value in KEY.items()},
        )
        client.create_table(
            TableName="orders",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        eventually(lambda: client.describe_table(TableName="orders")["Table"]["TableStatus"] == "ACTIVE")
        yield {"8000": api, "7001": admin}


def made(kind, name, namespace="shop", labels=None, **members):
    return {"kind": kind, "metadata": {"name": name, "namespace": namespace, "labels": labels or {}}, **members}


def pod(name, labels, namespace="shop"):
    containers = [MESH, {"name": "storage-node", "state": {"running": {}}, "restartCount": 0}]
    return made("Pod", name, namespace, labels, status=READY | {"containerStatuses": containers})


class Kubernetes:
    """What the stand-in answers. The first storage pod is called ready, and its machine is gone."""

    def __init__(self, folder, ports):
        self.folder = folder
        storage = {"stator.dev/storage-cluster": "main"}
        operator = {"app.kubernetes.io/name": "stator", "app.kubernetes.io/component": "operator"}
        secret = {name: base64.b64encode(f"{value}\n".encode()).decode() for name, value in KEY.items()}
        self.objects = [
            made("StorageCluster", "main", spec={"region": "berlin-1"}, status=READY),
            made(
                "DaxCluster", "main", spec={}, status=READY | {"replicas": 1, "readyReplicas": 1, "primary": CACHE_POD}
            ),
            made("Table", "orders", spec={"storageCluster": "main"}, status=READY),
            made("Secret", "main-root", labels=storage, data=secret),
            pod(LOST_POD, storage),
            pod(POD, storage),
            pod(CACHE_POD, {"stator.dev/dax-cluster": "main"}),
            pod(OPERATOR_POD, operator, "stator-system"),
        ]
        self.logs = {
            LOST_POD: ["2026-05-01T12:00:01Z one", "2026-05-01T12:00:03Z three \x1b[2J"],
            POD: ["2026-05-01T12:00:02Z two"],
            OPERATOR_POD: ["2026-05-01T12:00:00Z reconciled"],
        }
        self.ports, self.forbidden = {POD: ports}, []
        script = shlex.join([sys.executable, "-I", "-S", str(pathlib.Path(__file__).with_name("cli_kubectl.py"))])
        (folder / "kubectl").write_text(f'#!/bin/sh\nexec {script} "$@"\n')
        (folder / "kubectl").chmod(0o755)
        (folder / "kubectl-stator").symlink_to(os.environ["STATOR_CLI"])

    def named(self, kind, name):
        return next(one for one in self.objects if (one["kind"], one["metadata"]["name"]) == (kind, name))

    def plugin(self, *arguments, program="kubectl-stator"):
        """The variables of AWS name another endpoint, Region and key, as on the machine of somebody who uses Amazon."""
        world = {name: getattr(self, name) for name in ["objects", "logs", "ports", "forbidden"]}
        (self.folder / "config").write_text(json.dumps(world))
        return Stator(
            *arguments,
            program=self.folder / program,
            PATH=str(self.folder),
            KUBECONFIG=str(self.folder / "config"),
            AWS_ENDPOINT_URL_DYNAMODB="not a URL",
        )

    def calls(self):
        return [json.loads(line) for line in (self.folder / "calls").read_text().splitlines()]

    def running(self):
        """The ids of the kubectl that still run. The command line of a zombie is empty."""

        def runs(pid):
            try:
                return b"cli_kubectl.py" in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
            except OSError:
                return False

        return [pid for pid, *_ in self.calls() if runs(pid)]


@pytest.fixture
def kubernetes(tmp_path, ports):
    kubernetes = Kubernetes(tmp_path, ports)
    yield kubernetes
    eventually(lambda: not kubernetes.running())


def test_the_plugin_finds_cluster_region_key_and_a_pod_that_answers(kubernetes):
    plugin = kubernetes.plugin()
    plugin("put", "orders", "id=a", "total:=7")
    assert plugin.json("get", "orders", "a") == {"id": "a", "total": 7}
    assert "Usage: kubectl stator" in plugin("--help").out
    assert "--endpoint" in plugin("tables", "--endpoint", "http://127.0.0.1:1", code=2).err
    assert "only node" in plugin("drain", POD, code=1).err
    assert "kubectl -n shop edit storagecluster main" in plugin("drain", POD, "--replicas", code=1).err


def test_maintenance_needs_no_port_forward_or_key_from_the_user(kubernetes: Kubernetes) -> None:
    plugin = kubernetes.plugin("-n", "shop")
    assert plugin("raise-formats").out.startswith("nothing to raise")
    assert "`kubectl stator -n shop status --output json`" in plugin("scrub", "--no-wait").out
    assert "kubectl -n shop edit storagecluster main" in plugin("remove-node", POD, code=1).err


def test_a_flag_of_kubernetes_makes_stator_the_plugin_and_reaches_every_kubectl(kubernetes):
    stator = kubernetes.plugin("--context", "it's mine", program=os.environ["STATOR_CLI"])
    assert rows(stator("tables").out)[1][0] == "orders"
    assert all("--context=it's mine" in call for call in kubernetes.calls())


def test_what_is_missing_on_kubernetes_is_explained(kubernetes):
    assert "choose one of: shop" in kubernetes.plugin()("tables", "-n", "other", code=1).err
    assert "it has main" in kubernetes.plugin()("tables", "--cluster", "other", code=1).err
    kubernetes.forbidden = ["secret"]
    said = kubernetes.plugin()("tables", code=1).err
    assert "--profile" in said and said.endswith(": secrets is forbidden\n")
    plugin = kubernetes.plugin("--profile", "mine")
    profile = kubernetes.folder / "profiles"
    profile.write_text("[mine]\n" + "".join(f"{name} = {value}\n" for name, value in KEY.items()))
    plugin.environment["AWS_SHARED_CREDENTIALS_FILE"] = str(profile)
    assert "orders" in plugin("tables").out
    (kubernetes.folder / "kubectl").unlink()
    assert "kubectl is not on the PATH" in plugin("tables", code=1).err


def test_status_has_the_objects_also_when_no_node_answers(kubernetes):
    printed = rows(kubernetes.plugin()("status", code=None).out)
    assert ["StorageCluster:", "shop/main"] in printed
    assert ["main", "1 of 1", CACHE_POD, "-"] in printed
    assert ["Nodes:", "1 of 1 ready"] in printed
    for name in [POD, LOST_POD]:
        waiting = {"name": "storage-node", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
        kubernetes.named("Pod", name)["status"] = {"containerStatuses": [MESH, waiting]}
    printed = kubernetes.plugin()("status", code=3).out
    assert "error: no node is reachable: no pod of the StorageCluster main runs" in printed
    assert f"to do: kubectl stator -n shop logs {POD} --previous" in printed


def test_logs_are_merged_by_time(kubernetes):
    plugin = kubernetes.plugin()
    assert rows(plugin("logs").out) == [[LOST_POD, "one"], [POD, "two"], [LOST_POD, r"three \u001b[2J"]]
    assert plugin("logs", "operator").out == "reconciled\n"
    done = plugin("logs", POD, "cache", code=1)
    assert "two" in done.out and f"{CACHE_POD} has no log" in done.err
    with plugin.started("logs", "--follow", "--tail", "1") as process:
        assert {process.stdout.readline().split()[1] for _ in range(2)} == {"two", "three"}
        assert len(kubernetes.running()) == 2


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGTERM])
def test_no_port_forward_outlives_the_console(kubernetes, ending):
    with kubernetes.plugin().started("console", "--no-browser") as console:
        with urllib.request.urlopen(console.stdout.readline().strip() + "settings.json") as answer:
            settings = json.load(answer)
        assert (settings["region"], settings["needsKey"], settings["hasAdminApi"]) == ("berlin-1", True, True)
        assert len(kubernetes.running()) == 1
        said = [console.stderr.readline() for _ in range(3)]
        assert said[2].startswith("  kubectl -n shop get secret main-root")
        console.send_signal(ending)
        assert console.wait(DEADLINE_SECONDS) == 128 + ending
    eventually(lambda: not kubernetes.running())


def test_the_console_ends_with_its_port_forward(kubernetes):
    with kubernetes.plugin().started("console", "--no-browser") as console:
        console.stdout.readline()
        os.kill(*kubernetes.running(), signal.SIGTERM)
        assert console.wait(DEADLINE_SECONDS) == 1
        assert f"the port-forward to {POD} has ended" in console.stderr.read()


def report(kubernetes):
    kubernetes.plugin()("report", "--out", kubernetes.folder / "report.tgz")
    with tarfile.open(kubernetes.folder / "report.tgz", "r:gz") as archive:
        return {file.name.split("/", 1)[1]: archive.extractfile(file).read().decode() for file in archive}


def test_a_report_has_no_secret_key_or_item(kubernetes):
    kubernetes.plugin()("put", "orders", "id=planted-item-key", "card=planted-item-value")
    storage, cluster = kubernetes.named("Pod", POD), kubernetes.named("StorageCluster", "main")
    storage["spec"] = {"containers": [{"env": [{"name": "TOKEN", "value": "planted-variable"}]}]}
    storage["status"]["containerStatuses"][1]["restartCount"] = 1
    cluster["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": "planted-annotation"}
    cluster["spec"]["backup"] = {"endpoint": "https://user:planted-password@s3.example"}
    kubernetes.logs[f"{POD} previous"] = [f"2026-05-01T11:00:00Z crashed with {' '.join(KEY.values())}"]
    kubernetes.objects += [
        made("Event", "a", involvedObject={"kind": "Pod", "name": POD}, message="Pulled the image"),
        made("Event", "b", involvedObject={"kind": "Pod", "name": "application"}, message="planted-event"),
    ]
    files = report(kubernetes)
    whole = "".join(files.values())
    assert "planted" not in whole
    assert not [value for value in kubernetes.named("Secret", "main-root")["data"].values() if value in whole]
    assert "crashed with REDACTED REDACTED" in files[f"logs/{POD}.previous.log"]
    assert "reconciled" in files[f"logs/{OPERATOR_POD}.log"]
    assert "Pulled the image" in files["kubernetes/events.txt"]
    assert "https://REDACTED@s3.example" in files["kubernetes/storagecluster.json"]
    assert "TOKEN" in files["kubernetes/pods.json"]
    assert json.loads(files["tables.json"])[0]["TableName"] == "orders"
    assert "stator_requests_total" in files[f"metrics/nodes/{POD}.txt"]
    assert f"{CACHE_POD} has no log" in files["missing.txt"]


def test_a_report_is_written_when_no_node_answers(kubernetes):
    kubernetes.ports, kubernetes.forbidden = {}, ["event"]
    files = report(kubernetes)
    assert "error dialing backend" in files["status.txt"]
    assert "two" in files[f"logs/{POD}.log"]
    assert "events is forbidden" in files["missing.txt"]


def test_usage_is_summed_by_the_namespaces_that_own_the_tables(kubernetes: Kubernetes) -> None:
    guests = [
        {"namespace": "blog", "tablePrefix": "blog."},
        {"namespace": "refused", "tablePrefix": "own", "problem": "tablePrefix covers the existing table own"},
    ]
    kubernetes.named("StorageCluster", "main")["status"] = READY | {"guests": guests}
    stator = kubernetes.plugin("--namespace", "shop")
    tables = ["blog.posts", "blog.tags", "own"]
    for table in tables:
        stator("create-table", table, "id")
        stator("put", table, '{"id": "a"}')

    def written(*flags: str, column: str) -> dict[str, float]:
        days = stator.json("usage", *flags)["days"]
        return {one[column]: sum(day["writeUnits"] for day in days if day[column] == one[column]) for one in days}

    eventually(lambda: all(written(column="table").get(table) == 1 for table in tables))
    of_host = sum(written(column="table").values()) - 2
    assert written("--by-namespace", column="namespace") == {"blog": 2, "shop": of_host}
    assert rows(stator("usage", "--by-namespace").out)[0][0] == "NAMESPACE"
    for table in tables:
        stator("delete-table", table, "--yes")
