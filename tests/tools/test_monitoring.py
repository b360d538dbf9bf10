"""A real Prometheus, set up from what the chart renders, watches three nodes and a cache."""

import contextlib
import re
import subprocess

import boto3
import pytest
from conftest import ROOT, conformance
from monitoring import ALERTS, DASHBOARDS, Prometheus, metrics_in, render, scrape, until

pytestmark = pytest.mark.extended

# They fire at once here, and not after minutes.
HURRIED = ["StatorNodeDown", "StatorNodeMissing", "StatorGroupLacksCopy", "StatorGroupWithoutLeader"]
TABLE = {"ReadCapacityUnits": 500, "WriteCapacityUnits": 300}
INDEX = {"ReadCapacityUnits": 70, "WriteCapacityUnits": 200}
VARIABLES = {"$namespace": "shop", "$cluster": "default", "$table": ".*", "$__rate_interval": "5m"}
QUERIES = [
    (f"{name}: {panel['title']}", target["expr"])
    for name, dashboard in DASHBOARDS.items()
    for panel in dashboard["panels"]
    for target in panel.get("targets", [])
]
# Nothing here makes these appear: they need a cluster of caches, Kubernetes, a second Region, a worker, TLS, or a
# rare event.
UNSEEN = {
    "cli/consumer/src": {
        "stator_migration_failed",
        "stator_migration_outage",
        "stator_trigger_blocked_shards",
        "stator_trigger_discarded",
        "stator_trigger_expired",
        "stator_trigger_gap",
        "stator_trigger_lag_seconds",
        "stator_trigger_outage",
        "stator_trigger_paused",
        "stator_trigger_standby_workers",
    },
    "dax-proxy": {"stator_dax_cluster_serves_hits", "stator_dax_coherence_paused_tables"},
    "libs/kit/src/tls": {
        f"{prefix}_certificate_{end}_timestamp_seconds"
        for prefix in ("stator", "stator_dax")
        for end in ("start", "end")
    },
    "operator/src": {
        "degraded_objects",
        "table_data_lost",
        "storage_cluster_data_lost",
        "last_good_backup_timestamp_seconds",
        "leading",
        "reconcile_duration_seconds_bucket",
        "reconciles_total",
        "storage_cluster_available",
    },
    "storage-node": {
        "stator_backups_total",
        "stator_global_table_lag_seconds",
        "stator_global_table_received_items_total",
        "stator_global_table_stalled",
        "stator_index_backfill_ratio",
        "stator_time_to_live_deleted_item_count_total",
        "stator_transaction_conflict_total",
    },
}


@pytest.fixture(scope="module")
def cache(cluster_cache):
    return cluster_cache


def scrape_config(monitor, cluster_label, ports):
    """What the Prometheus operator makes of a PodMonitor, with pods as Kubernetes' discovery describes them."""
    endpoint = monitor["spec"]["podMetricsEndpoints"][0]
    labels = {"namespace": "shop", f"__meta_kubernetes_pod_label_{re.sub(r'[./-]', '_', cluster_label)}": "default"}
    return {
        "job_name": f"podMonitor/{monitor['metadata']['name']}",
        "metrics_path": endpoint["path"],
        "static_configs": [
            {"targets": [f"127.0.0.1:{port}"], "labels": {**labels, "__meta_kubernetes_pod_name": pod}}
            for pod, port in ports.items()
        ],
        "relabel_configs": [
            {key.replace("Label", "_label"): value for key, value in step.items()} for step in endpoint["relabelings"]
        ],
    }


@pytest.fixture(scope="module")
def prometheus(cluster, cache, tmp_path_factory):
    overrides = {name: {"for": "0s"} for name in HURRIED}
    objects = render({"podMonitors": {"enabled": True}, "rules": {"enabled": True, "overrides": overrides}})
    nodes = {f"node-{number}": node.ops for number, node in enumerate(cluster.nodes)}
    configs = [
        scrape_config(objects["PodMonitor", "stator-storage"], "stator.dev/storage-cluster", nodes),
        scrape_config(objects["PodMonitor", "stator-cache"], "stator.dev/dax-cluster", {"dax-0": cache.ops}),
    ]
    rules = objects["PrometheusRule", "stator-alerts"]["spec"]
    running = Prometheus(tmp_path_factory.mktemp("prometheus"), rules, configs)
    try:
        until(running.is_ready)
        running.reaches("sum(up)", 4)
        yield running
    finally:
        running.stop()


@pytest.fixture(scope="module")
def client(cluster):
    return conformance.make_client(cluster.url, retries={"total_max_attempts": 10})


@pytest.fixture(scope="module")
def table(cluster, client, cache):
    """A table with an index and a stream that was written and read, and beside it one that was throttled."""
    index = {
        "IndexName": "by-g",
        "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
        "ProvisionedThroughput": INDEX,
    }
    name = conformance.create_table(
        client,
        extra=[{"AttributeName": "g", "AttributeType": "S"}],
        BillingMode="PROVISIONED",
        ProvisionedThroughput=TABLE,
        GlobalSecondaryIndexes=[index],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
    )
    cached = conformance.make_client(cache.url, retries={"total_max_attempts": 10})
    for number in range(20):
        cached.put_item(TableName=name, Item={"pk": {"S": str(number)}, "g": {"S": "x"}})
    cached.get_item(TableName=name, Key={"pk": {"S": "0"}})
    cached.scan(TableName=name, ConsistentRead=True)
    read_stream(cluster, client.describe_table(TableName=name)["Table"]["LatestStreamArn"])

    small = conformance.create_table(client, OnDemandThroughput={"MaxReadRequestUnits": 1, "MaxWriteRequestUnits": 1})
    impatient = conformance.make_client(cluster.url)
    with pytest.raises(impatient.exceptions.ThrottlingException):
        for _ in range(100):
            with contextlib.suppress(impatient.exceptions.InternalServerError):
                impatient.put_item(TableName=small, Item={"pk": {"S": "a"}, "x": {"S": "x" * 300_000}})
    return name


def read_stream(cluster, arn):
    keys = {"aws_access_key_id": conformance.ACCESS_KEY, "aws_secret_access_key": conformance.SECRET_KEY}
    streams = boto3.client("dynamodbstreams", endpoint_url=cluster.url, region_name=conformance.REGION, **keys)
    shard = until(lambda: streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"])[0]["ShardId"]
    start = streams.get_shard_iterator(StreamArn=arn, ShardId=shard, ShardIteratorType="TRIM_HORIZON")
    streams.get_records(ShardIterator=start["ShardIterator"])


def wait_until_whole(prometheus):
    prometheus.reaches("count(stator_groups)", 3)
    prometheus.reaches("max(stator_groups) - sum(stator_led_groups)", 0)
    for metric in ("under_replicated_groups", "leaderless_groups", "peer_silent", "replica_lag_entries"):
        prometheus.reaches(f"sum(stator_{metric})", 0)
    prometheus.reaches(f'count(ALERTS{{alertname=~"{"|".join(HURRIED)}"}})', None)


def test_prometheus_evaluates_all_rules_and_a_sound_cluster_fires_none(prometheus, table):
    def health():
        return {rule["name"]: rule["health"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]}

    until(health, lambda found: found == dict.fromkeys(ALERTS, "ok"))
    wait_until_whole(prometheus)
    prometheus.reaches('count(ALERTS{alertstate="firing"})', None)


def test_sums_and_maxima_over_nodes_are_those_of_the_cluster(prometheus, table):
    prometheus.reaches("max(stator_nodes)", 3)
    prometheus.reaches("max(stator_tables)", 2)
    prometheus.reaches(f'max(stator_provisioned_read_capacity_units{{table="{table}", index=""}})', 500)
    prometheus.reaches(f'max(stator_provisioned_write_capacity_units{{table="{table}", index="by-g"}})', 200)
    prometheus.reaches(f'sum(stator_returned_item_count_total{{table="{table}"}})', 20)
    prometheus.reaches(f'sum(stator_index_waiting_changes{{table="{table}"}})', 0)
    until(lambda: prometheus.query("sum(stator_index_delivery_seconds_count) > 0"))


def test_every_query_of_the_dashboards_is_valid_and_finds_its_series(prometheus, table):
    unseen = set().union(*UNSEEN.values())
    for title, query in QUERIES:
        for variable, value in VARIABLES.items():
            query = query.replace(variable, value)
        prometheus.query(query)
        # A filter finds nothing while all is well.
        if not metrics_in(query) & unseen and not re.search(r">=? 0$", query):
            until(lambda title=title, query=query: (title, prometheus.query(query)), lambda found: found[1])


def test_the_variables_of_the_dashboards_have_values(prometheus, table):
    for dashboard in DASHBOARDS.values():
        for variable in dashboard["templating"]["list"][1:]:
            series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            series = series.replace("$namespace", "shop").replace("$cluster", "default")
            until(lambda series=series, label=label: prometheus.get(f"label/{label}/values", **{"match[]": series}))


def test_every_metric_of_alerts_and_dashboards_exists(prometheus, table):
    queries = [rule["expr"] for rule in ALERTS.values()] + [query for _, query in QUERIES]
    named = set().union(*map(metrics_in, queries))
    assert len(named) > 50, "the queries are not understood"
    seen = named.difference(*UNSEEN.values())
    until(lambda: seen - set(prometheus.get("label/__name__/values")), lambda missing: not missing)
    for folder, names in UNSEEN.items():
        paths = (ROOT / folder).rglob("*.rs")
        sources = "".join(path.read_text() for path in paths if re.search("metrics|validity", str(path)))
        for name in names:
            # A registry may add the prefix, the unit and the suffix.
            stem = re.sub(r"^stator_(dax_)?|(_seconds)?(_total|_bucket)?$", "", name)
            assert f'"{stem}"' in sources or f'"{name}"' in sources or f'"{stem}_seconds"' in sources, name


def test_promtool_finds_no_fault_in_what_the_programs_serve(cluster, cache, table):
    for program in (*cluster.nodes, cache):
        text = scrape(program.ops)
        # promtool reads the older text format, in which the description of a counter has its whole name.
        for counter in re.findall(r"^# TYPE (\w+) counter$", text, re.MULTILINE):
            text = re.sub(rf"^(# \w+ {counter}) ", r"\1_total ", text, flags=re.MULTILINE)
        run = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True)
        assert run.returncode == 0, run.stdout + run.stderr


@contextlib.contextmanager
def killed(cluster, number):
    cluster.nodes[number].kill()
    try:
        yield
    finally:
        cluster.nodes[number].spawn()


def test_alerts_fire_when_nodes_die_and_end_when_they_return(cluster, prometheus, client, table):
    wait_until_whole(prometheus)
    with killed(cluster, 2):
        summary = "Storage node node-2 does not answer other nodes"
        alert = until(lambda: [a for a in prometheus.firing("StatorNodeMissing") if a["labels"]["peer"] == "node-2"])[0]
        assert alert["annotations"]["summary"] == summary
        assert {"namespace": "shop", "stator_cluster": "default"}.items() <= alert["labels"].items()
        prometheus.reaches('ALERTS{alertname="StatorNodeDown", alertstate="firing", instance="node-2"}', 1)
        until(lambda: prometheus.firing("StatorGroupLacksCopy"))
        prometheus.reaches("max(stator_groups) - sum(stator_under_replicated_groups)", 0)

        client.put_item(TableName=table, Item={"pk": {"S": "missed"}})
        until(lambda: prometheus.query('sum(stator_replica_lag_entries{peer="node-2"}) >= 1'))
        until(lambda: prometheus.query('max(stator_replica_lag_seconds{peer="node-2"}) >= 2'))
        prometheus.reaches('max(stator_replica_lag_seconds{peer!="node-2"})', 0)
        prometheus.reaches('ALERTS{alertname="StatorGroupWithoutLeader"}', None)

        with killed(cluster, 1):
            until(lambda: prometheus.firing("StatorGroupWithoutLeader"))
            prometheus.reaches("stator_groups - stator_leaderless_groups", 0)
            until(lambda: prometheus.query("stator_leaderless_seconds >= 1"))
    for node in cluster.nodes:
        node.wait_until_ready()
    wait_until_whole(prometheus)
    prometheus.reaches("max(stator_replica_lag_seconds) + max(stator_leaderless_seconds)", 0)
