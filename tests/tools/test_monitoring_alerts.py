"""Each alert fires for its fault and stays quiet without it, as `promtool test rules` judges."""

import re
import subprocess
from dataclasses import dataclass, field

import pytest
import yaml
from conftest import ROOT
from monitoring import ALERTS

pytestmark = pytest.mark.extended

DAY = 86_400
NODE = {"instance": "a-0"}
OPERATOR = 'job="stator-operator"'


@dataclass
class Case:
    """Series have a sample a minute. `sound` replaces some series of `faulty`, and then the alert must not fire."""

    alert: str
    summary: str
    faulty: dict
    sound: dict
    labels: dict = field(default_factory=dict)
    minutes: int = 20


def gauge(alert, summary, metric, labels, faulty, sound, minutes=20):
    """An alert about one series that keeps its value."""
    series = metric + "{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + "}"
    return Case(alert, summary, {series: f"{faulty}+0x{minutes}"}, {series: f"{sound}+0x{minutes}"}, labels, minutes)


def certificate(prefix: str, start: int, soon: int, later: int) -> Case:
    """Times are seconds from the beginning of the test."""
    begins, ends = (
        f'{prefix}_certificate_{it}_timestamp_seconds{{instance="a-0",port="api"}}' for it in ("start", "end")
    )
    summary = "The api certificate of a-0, or its authority, expires soon"
    faulty = {begins: f"{start}+0x20", ends: f"{soon}+0x20"}
    return Case("StatorCertificateExpires", summary, faulty, {ends: f"{later}+0x20"}, {**NODE, "port": "api"})


def latency(fast_of_100):
    bucket = 'stator_request_seconds_bucket{{operation="GetItem",le="{}"}}'.format
    return {bucket("0.1"): f"0+{fast_of_100}x20", bucket("0.5"): "0+100x20", bucket("+Inf"): "0+100x20"}


LEADERLESS = {
    'stator_groups{instance="a-0"}': "9x20",
    'stator_groups{instance="b-0"}': "9x20",
    'stator_led_groups{instance="a-0"}': "4x20",
    'stator_led_groups{instance="b-0"}': "3x20",
}
FREE, RESERVED = (f'stator_disk_{part}_bytes{{instance="a-0"}}' for part in ("free", "reserved"))
FILLING = "The disk of storage node a-0 is nearly full, or will be within a day"
FAILED = 'stator_backups_total{result="failed"}'
LAST_GOOD = f'last_good_backup_timestamp_seconds{{{OPERATOR},namespace="shop",schedule="nightly"}}'
NIGHTLY = {"namespace": "shop", "schedule": "nightly"}
LINK = {"table": "t", "source_region": "paris"}
LAG, STALLED = (f'stator_global_table_{name}{{table="t",source_region="paris"}}' for name in ("lag_seconds", "stalled"))
TRIGGER = {"trigger": "mail"}
BEHIND, PAUSED, BLOCKED = (
    f'stator_trigger_{name}{{trigger="mail",instance="a-0"}}' for name in ("lag_seconds", "paused", "blocked_shards")
)
GROWING = {BEHIND: "0+30x20", PAUSED: "0x20", BLOCKED: "0x20"}

# fmt: off
CASES = [
    Case("StatorErrorRate", "10% of the requests fail with a server error",
         {'stator_requests_total{code="ok"}': "0+90x20", 'stator_requests_total{code="InternalServerError"}': "0+10x20",
          'stator_requests_total{code="ValidationException"}': "0x20"},
         {'stator_requests_total{code="InternalServerError"}': "7x20",
          'stator_requests_total{code="ValidationException"}': "0+50x20"}),
    Case("StatorSlowRequests", "One GetItem in a hundred takes 460ms or longer",
         latency(90), latency(100), {"operation": "GetItem"}),
    Case("StatorThrottledRequests", "Requests to table t, index i, are throttled: R",
         {'stator_throttle_events_total{table="t",index="i",reason="R"}': "0+60x20"},
         {'stator_throttle_events_total{table="t",index="i",reason="R"}': "0+1x20"},
         {"table": "t", "index": "i", "reason": "R"}),
    Case("StatorConnectionLimit", "Storage node a-0 is at its limit of client connections",
         {'stator_api_connection_limit_stalls_total{instance="a-0"}': "0+60x20"},
         {'stator_api_connection_limit_stalls_total{instance="a-0"}': "7x20"}, NODE),
    gauge("StatorMasterKeyMissing", "The key file of storage node a-0 lacks the master key in use",
          "stator_encryption_master_key_missing", NODE, 1, 0),
    gauge("StatorKeyServiceUnreachable", "Tables whose key service does not answer: 2",
          "stator_encryption_unreachable_keys", {}, 2, 0),
    gauge("StatorTableKeyInaccessible", "Tables that refuse requests because of their key: 2",
          "stator_encryption_inaccessible_tables", {}, 2, 0),
    certificate("stator", start=-300 * DAY, soon=13 * DAY, later=15 * DAY),
    certificate("stator_dax", start=-DAY, soon=DAY // 10, later=DAY // 2),
    *(Case("StatorAuditEventsDropped", "The audit log of a-0 has dropped events",
           {f'{prefix}_audit_events_dropped_total{{instance="a-0",kind="data"}}': "0+1x20"},
           {f'{prefix}_audit_events_dropped_total{{instance="a-0",kind="data"}}': "7x20"}, NODE)
      for prefix in ("stator", "stator_dax")),
    gauge("StatorIndexLag", "The global indexes of table t are 40s behind",
          "stator_index_lag_seconds", {"table": "t"}, 40, 1),
    gauge("StatorNodeDown", "Prometheus cannot reach storage node a-0", "up", {**NODE, "job": "stator-storage"}, 0, 1),
    gauge("StatorNodeMissing", "Storage node b-0 does not answer other nodes",
          "stator_peer_silent", {"peer": "b-0"}, 1, 0),
    Case("StatorGroupWithoutLeader", "Replica groups without a leader: 2",
         {**LEADERLESS, "stator_leaderless_groups": "2x20"}, {'stator_led_groups{instance="b-0"}': "5x20"}),
    # All nodes of two groups are gone. If they answer the others, only Prometheus misses them.
    Case("StatorGroupWithoutLeader", "Replica groups without a leader: 2",
         {**LEADERLESS, "stator_peer_silent": "1x20"}, {"stator_peer_silent": "0x20"}),
    gauge("StatorVolumeRolledBack", "Storage node a-0 neither votes nor serves, because a volume was rolled back",
          "stator_volume_rolled_back", NODE, 1, 0),
    gauge("StatorGroupLacksCopy", "Replica groups that lack an up-to-date replica: 3",
          "stator_under_replicated_groups", {}, 3, 0),
    Case("StatorReplicaLag", "Storage node b-0 is 45s behind its leaders",
         {'stator_replica_lag_seconds{peer="b-0"}': "45x20"}, {'stator_replica_lag_seconds{peer="b-0"}': "1x20"},
         {"peer": "b-0"}),
    # A node that is gone has an alert of its own.
    Case("StatorReplicaLag", "Storage node b-0 is 45s behind its leaders",
         {'stator_replica_lag_seconds{peer="b-0"}': "45x20"}, {'stator_peer_silent{peer="b-0"}': "1x20"},
         {"peer": "b-0"}),
    gauge("StatorNodeHearsNoLeader", "Storage node a-0 has heard no leader of a group for 3m 0s",
          "stator_leaderless_seconds", NODE, 180, 3),
    gauge("StatorNodeUnfitToLead", "Storage node a-0 leaves leadership to others: disk",
          "stator_unfit_to_lead", {**NODE, "cause": "disk"}, 1, 0),
    gauge("StatorClockWrong", "The clock of storage node a-0 disagrees with the others",
          "stator_clock_suspect", NODE, 1, 0),
    Case("StatorClockJumped", "The clock of storage node a-0 has jumped forward by more than a day",
         {'stator_clock_jumped{instance="a-0"}': "1x75"},
         {'stator_clock_jumped{instance="a-0"}': "0x14 1x60"}, NODE, 75),
    gauge("StatorTimestampsInTheFuture", "Storage node a-0 leads groups whose timestamps lie in the future",
          "stator_timestamps_ahead_seconds", NODE, 240, 0),
    Case("StatorAllNodesDown", "Prometheus reaches no storage node of the cluster",
         {'up{job="stator-storage",instance="a-0"}': "0x20", 'up{job="stator-storage",instance="b-0"}': "0x20"},
         {'up{job="stator-storage",instance="b-0"}': "1x20"}),
    gauge("StatorDiskFull", "The disk of storage node a-0 is full", "stator_disk_short", NODE, 1, 0),
    Case("StatorDiskFillingUp", FILLING, {FREE: "150x40", RESERVED: "100x40"}, {FREE: "250x40"}, NODE, 40),
    Case("StatorDiskFillingUp", FILLING, {FREE: "9000-5x400", RESERVED: "100x400"}, {FREE: "9000-1x400"}, NODE, 400),
    Case("StatorDamageFound", "The scrub of storage node a-0 has found damage: file",
         {'stator_scrub_damage_total{instance="a-0",kind="file"}': "0x10 1x10"},
         {'stator_scrub_damage_total{instance="a-0",kind="file"}': "1x20"}, {**NODE, "kind": "file"}),
    gauge("StatorDamageNotRepaired", "Storage node a-0 has damaged data that is not repaired",
          "stator_scrub_damaged", NODE, 1, 0, minutes=61),
    gauge("StatorScrubOverdue", "Storage node a-0 has not checked all its data for 15d 0h 0m 0s",
          "stator_scrub_age_seconds", NODE, 15 * DAY, 12 * DAY, minutes=61),
    gauge("StatorArchiveBehind", "The changes of the last 10m 0s are not in the backup store",
          "stator_archive_age_seconds", {}, 600, 15),
    Case("StatorBackupsStopped", "The backup store lacks the files of the cluster, or has another writer",
         {'stator_backup_warnings{kind="stopped"}': "1x20"}, {'stator_backup_warnings{kind="stopped"}': "0x20"}),
    gauge("StatorBackupsDegraded", "The cluster has a warning about its backups: window",
          "stator_backup_warnings", {"kind": "window"}, 1, 0),
    # The first failure of a node, and a later one.
    Case("StatorBackupFailed", "A backup has failed within the last hour",
         {FAILED: "_x80 1x10"}, {FAILED: "1x90"}, minutes=90),
    Case("StatorBackupFailed", "A backup has failed within the last hour",
         {FAILED: "1x80 2x10"}, {FAILED: "1x10 2x80"}, minutes=90),
    gauge("StatorBackupNotCopied", "A backup of 7h 0m 0s ago is not in the second store",
          "stator_backup_uncopied_age_seconds", {}, 7 * 3600, 600),
    # The time of the test begins at 0.
    Case("StatorBackupTooOld", "A table of schedule shop/nightly has had no good backup for 2d 0h 20m 0s",
         {LAST_GOOD: f"{-2 * DAY}x20"}, {LAST_GOOD: f"{-DAY}x20"}, NIGHTLY),
    gauge("StatorGlobalTableStalled", "Replication of table t with paris has stalled",
          "stator_global_table_stalled", LINK, 1, 0),
    Case("StatorGlobalTableLag", "Table t is 2m 0s behind paris", {LAG: "120x20"}, {LAG: "1x20"}, LINK),
    Case("StatorGlobalTableLag", "Table t is 2m 0s behind paris",
         {LAG: "120x20", STALLED: "0x20"}, {STALLED: "1x20"}, LINK),
    gauge("StatorTriggerRecordsExpired", "Records expired before trigger mail read them",
          "stator_trigger_expired", TRIGGER, 1, 0),
    gauge("StatorTriggerStreamGap", "Trigger mail has missed the changes between two streams",
          "stator_trigger_gap", TRIGGER, 1, 0),
    gauge("StatorTriggerRecordsDiscarded", "Records that trigger mail has discarded: 3",
          "stator_trigger_discarded", TRIGGER, 3, 0),
    gauge("StatorTriggerStandby", "A worker of trigger mail has other settings than the running ones",
          "stator_trigger_standby_workers", TRIGGER, 1, 0),
    gauge("StatorTriggerOutage", "An error holds up trigger mail", "stator_trigger_outage", TRIGGER, 1, 0),
    Case("StatorTriggerBlocked", "Blocked shards of trigger mail: 2",
         {BLOCKED: "2x20", BLOCKED.replace("a-0", "b-0"): "2x5 stale"}, {BLOCKED: "0x15 2x5"}, TRIGGER),
    # It is small, it shrinks, the trigger is paused, or it has been blocked all the time.
    *(Case("StatorTriggerLag", "Trigger mail is 10m 0s behind, and its lag grows", GROWING, sound, TRIGGER)
      for sound in [{BEHIND: "0+1x20"}, {BEHIND: "9000-30x20"}, {PAUSED: "1x20"}, {BLOCKED: "1x20"}]),
    # A batch that fails now and then does not hide the lag.
    Case("StatorTriggerLag", "Trigger mail is 10m 0s behind, and its lag grows",
         GROWING | {BLOCKED: "0x16 1 0 1 0"}, {BEHIND: "0x20"}, TRIGGER),
    # Nor does a minute in which it is unknown.
    Case("StatorTriggerLag", "Trigger mail is 10m 0s behind, and its lag grows",
         GROWING | {BEHIND: "0+30x17 stale 570 600"}, {BEHIND: "0x20"}, TRIGGER),
    gauge("StatorMigrationOutage", "An error holds up migration orders",
          "stator_migration_outage", {"migration": "orders"}, 1, 0, minutes=4),
    gauge("StatorMigrationFailed", "Migration orders has failed",
          "stator_migration_failed", {"migration": "orders"}, 1, 0),
    gauge("StatorCacheDown", "Prometheus cannot reach cache node a-0", "up", {**NODE, "job": "stator-cache"}, 0, 1),
    Case("StatorCacheFaults", "5% of the requests to the cache fail with a server error",
         {'stator_dax_requests_total{operation="GetItem"}': "0+1000x20", "stator_dax_faults_total": "0+50x20"},
         {"stator_dax_faults_total": "0+1x20"}),
    Case("StatorCacheThrottles", "Cache node a-0 refuses requests because too many are in flight",
         {'stator_dax_throttled_total{instance="a-0"}': "0+60x20"},
         {'stator_dax_throttled_total{instance="a-0"}': "500x20"}, NODE),
    gauge("StatorCacheServesNoHits", "Cache node a-0 sends all reads to the upstream",
          "stator_dax_cluster_serves_hits", NODE, 0, 1),
    gauge("StatorCacheTablePaused", "Cache node a-0 serves no hits of some tables, cause denied",
          "stator_dax_coherence_paused_tables", {**NODE, "cause": "denied"}, 1, 0),
    # The operator's pod is gone.
    Case("StatorOperatorDown", "No operator leads in namespace system",
         {f'up{{{OPERATOR},namespace="system"}}': "1 stale", f'leading{{{OPERATOR},namespace="system"}}': "1 stale"},
         {f'leading{{{OPERATOR},namespace="system",instance="next"}}': "_x3 1x20"}, {"namespace": "system"}),
    Case("StatorClusterUnavailable", "The operator reports storage cluster blue as unavailable",
         {f'storage_cluster_available{{{OPERATOR},stator_cluster="blue"}}': "0x20"},
         {f'storage_cluster_available{{{OPERATOR},stator_cluster="blue"}}': "1x17 0x3"}, {"stator_cluster": "blue"}),
    Case("StatorTableLost", "The table of Table orders has vanished",
         {f'table_data_lost{{{OPERATOR},table="orders"}}': "1x20"},
         {f'table_data_lost{{{OPERATOR},table="orders"}}': "1x5 stale"}, {"table": "orders"}),
    Case("StatorPredecessorNotRestored", "StorageCluster blue lacks the data of a lost cluster",
         {f'storage_cluster_data_lost{{{OPERATOR},stator_cluster="blue"}}': "1x20"},
         {f'storage_cluster_data_lost{{{OPERATOR},stator_cluster="blue"}}': "1x5 stale"}, {"stator_cluster": "blue"}),
    Case("StatorObjectsDegraded", "Degraded objects of kind Table: 2",
         {f'degraded_objects{{{OPERATOR},kind="Table"}}': "2x20"},
         {f'degraded_objects{{{OPERATOR},kind="Table"}}': "2x10 0x10"}, {"kind": "Table"}),
    Case("StatorReconcilesFail", "The operator fails in 75% of its work on kind Table",
         {f'reconciles_total{{{OPERATOR},kind="Table",result="ok"}}': "0+1x20",
          f'reconciles_total{{{OPERATOR},kind="Table",result="kubernetes"}}': "0+3x20"},
         {f'reconciles_total{{{OPERATOR},kind="Table",result="ok"}}': "0+30x20"}, {"kind": "Table"}),
]
# fmt: on


def scenario(case, series, alerts):
    return {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "alert_rule_test": [{"eval_time": f"{case.minutes}m", "alertname": case.alert, "exp_alerts": alerts}],
    }


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.alert)
def test_an_alert_fires_for_its_fault_and_not_without_it(case, tmp_path):
    rule = ALERTS[case.alert]
    # promtool compares all annotations, and the cases need not repeat the advice.
    rule = {**rule, "annotations": {"summary": rule["annotations"]["summary"]}}
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "one", "rules": [rule]}]}))
    fired = {"exp_labels": case.labels | rule["labels"], "exp_annotations": {"summary": case.summary}}
    tests = [scenario(case, case.faulty, [fired]), scenario(case, case.faulty | case.sound, [])]
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": tests}))
    run = subprocess.run(["promtool", "test", "rules", "test.yaml"], cwd=tmp_path, capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr


def test_every_alert_has_a_case_advice_and_a_row_in_the_manual():
    assert {case.alert for case in CASES} == set(ALERTS)
    assert all(rule["annotations"]["description"] for rule in ALERTS.values())
    page = (ROOT / "docs/how-to/troubleshoot.md").read_text()
    rows = re.findall(r"^\| `(Stator\w+)` \| (\w+) \|", page, re.MULTILINE)
    assert rows == [(name, rule["labels"]["severity"]) for name, rule in ALERTS.items()]
