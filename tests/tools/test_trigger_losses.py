"""A trigger gives up no record in silence: outages, blocked records, a second worker, settings without effect."""

import contextlib
import json
import pathlib
import threading
import time
from collections.abc import Iterator

import pytest
from access_support import allow
from cli_support import eventually
from harness import free_ports
from migrate_support import metrics
from test_trigger import Case, stop
from tls_only import TlsNode
from trigger_support import Answer, Json, answer, failed_from, numbers, serving

pytestmark = pytest.mark.extended

pytest_plugins = ["tls_only"]


@pytest.fixture
def case(node: str, tmp_path: pathlib.Path) -> Iterator[Case]:
    with contextlib.ExitStack() as stack:
        yield Case(node, tmp_path, stack)


def counts_after(case: Case, records: int) -> Json:
    """Waits until so many records are done."""

    def counts() -> Json:
        found = case.status()["counts"]
        return found if sum(found.get(name, 0) for name in ("delivered", "filtered", "givenUp")) >= records else {}

    return eventually(counts)


@pytest.mark.parametrize("kind", ["Http", "CloudEvents"])
def test_an_outage_behind_a_proxy_uses_up_no_retries(case: Case, kind: str) -> None:
    outage = [Answer(status) for status in (0, 404, 502, 504)]
    case.respond = lambda _: outage.pop() if outage else Answer()
    case.put(1, 2, 3)
    case.start(Target={kind: {"Url": case.url}}, MaximumRetryAttempts=0)
    assert counts_after(case, 3) == {"delivered": 3}


def test_records_that_crash_the_handler_are_found_and_reported_until_acknowledged(case: Case) -> None:
    case.respond = lambda event: Answer(502 if 2 in numbers(event) else 0 if 5 in numbers(event) else 200)
    case.put(1, 2, 3, 4, 5, 6)
    (ops,) = free_ports(1)
    worker = case.start(f"--ops-listen=127.0.0.1:{ops}", MaximumRetryAttempts=1, BisectBatchOnFunctionError=True)
    assert counts_after(case, 6) == {"delivered": 4, "givenUp": 2, "discarded": 2}
    assert "gave up 2 records without a failure destination" in case.stator("trigger", "status", case.name, code=3).out
    eventually(lambda: f'stator_trigger_discarded{{trigger="{case.name}"}} 2' in metrics(ops))
    assert "acknowledged 2 discarded records" in case.stator("trigger", "acknowledge", case.name).err
    eventually(lambda: case.stator("trigger", "status", case.name, code=None).returncode == 0)

    case.put(2, item=7)
    eventually(lambda: case.status()["discarded"] == 1)
    stop(worker)
    case.stator("trigger", "acknowledge", case.name)
    assert [it["discarded"] for it in case.stator.json("trigger", "list") if it["name"] == case.name] == [0]


def test_a_blocked_record_is_shown_and_skipped(case: Case) -> None:
    messages: list[bytes] = []

    def destination(body: bytes) -> Answer:
        messages.append(body)
        return Answer()

    case.respond = lambda event: Answer(500 if 5 in numbers(event) else 200)
    case.put(1, 2, 3, 4, 5, 6, item=0)
    case.start(DestinationConfig={"OnFailure": {"Destination": case.stack.enter_context(serving(destination))}})
    eventually(lambda: case.status()["blocked"])
    case.put(7)
    sent = [record["dynamodb"]["SequenceNumber"] for record in case.events[0]["Records"]]
    said = case.stator("trigger", "status", case.name, code=3).out
    assert f"is blocked by a batch of 6 records from {sent[0]} to {sent[5]}" in said
    shown = [json.loads(line) for line in case.stator("trigger", "show", case.name).out.splitlines()]
    assert numbers({"Records": shown}) == [1, 2, 3, 4, 5, 6]
    assert "is in no blocked batch" in case.stator("trigger", "skip", case.name, sent[5] + "0", code=1).err
    case.stator("trigger", "skip", case.name, sent[4], "--shard", shown[4]["shardId"])
    assert counts_after(case, 7) == {"delivered": 6, "givenUp": 1}
    assert [numbers(event) for event in case.events[-2:]] == [[1, 2, 3, 4, 6], [7]]
    (message,) = map(json.loads, messages)
    assert (message["requestContext"]["condition"], numbers(json.loads(message["payload"]))) == ("Skipped", [5])
    eventually(lambda: case.stator("trigger", "status", case.name, code=None).returncode == 0)


def test_failures_of_different_records_do_not_add_up_and_an_empty_list_is_a_success(case: Case) -> None:
    case.respond = lambda event: failed_from(event, 1) if len(event["Records"]) > 1 else answer([])
    case.put(1, 2, 3, 4)
    case.start(FunctionResponseTypes=["ReportBatchItemFailures"], MaximumRetryAttempts=1)
    assert counts_after(case, 4) == {"delivered": 4}


def test_a_worker_with_other_settings_takes_nothing_until_the_first_has_stopped(case: Case) -> None:
    others: list[int] = []

    def other_handler(body: bytes) -> Answer:
        others.extend(numbers(json.loads(body)))
        return Answer()

    first = case.start()
    case.log = case.log.with_name("second")
    case.start("--url", case.stack.enter_context(serving(other_handler)), "--filter", '{"eventName": ["MODIFY"]}')
    assert "other workers with this name have different settings" in case.log.read_text()
    eventually(lambda: case.status()["workers"] == 2)
    said = case.stator("trigger", "status", case.name, code=3).out
    assert "1 worker on standby with other settings (FilterCriteria, Target)" in said
    for n in range(20):
        case.put(n, pk=str(n))
    assert (counts_after(case, 20), sorted(case.delivered())) == ({"delivered": 20}, list(range(20)))

    stop(first)
    case.put(20, pk="0", item=0)
    assert eventually(lambda: others) == [20]
    eventually(lambda: not case.status()["problems"])


class Emulator:
    """Notes the calls that arrive while the function runs. They crash Amazon's emulator."""

    def __init__(self, case: Case, seconds: float) -> None:
        self.running, self.crashes, self.seconds = threading.Lock(), 0, seconds
        self.url = f"{case.url}2015-03-31/functions/function/invocations"
        case.respond = self.invoke

    def invoke(self, _: Json) -> Answer:
        """Only the first call is slow."""
        if not self.running.acquire(blocking=False):
            self.crashes += 1
            return Answer(0)
        seconds, self.seconds = self.seconds, 0
        time.sleep(seconds)
        self.running.release()
        return Answer()


def test_a_stopping_worker_finishes_its_call_of_the_emulator(case: Case) -> None:
    emulator = Emulator(case, seconds=2)
    case.put(1)
    worker = case.start("--url", emulator.url)
    case.batches(1)
    stop(worker)
    case.put(2)
    case.start("--url", emulator.url)
    assert (case.batches(2), emulator.crashes) == ([[1], [2]], 0)


def test_the_emulator_gets_no_call_while_one_that_timed_out_still_runs(case: Case) -> None:
    emulator = Emulator(case, seconds=2)
    case.put(1)
    case.start(Target={"Http": {"Url": emulator.url, "TimeoutInSeconds": 1}})
    assert (counts_after(case, 1), emulator.crashes) == ({"delivered": 1}, 0)


@pytest.mark.long
def test_the_successor_of_a_killed_worker_waits_out_the_call_of_the_emulator(case: Case) -> None:
    emulator = Emulator(case, seconds=13)
    target = {"Http": {"Url": emulator.url, "TimeoutInSeconds": 14}}
    case.put(1)
    worker = case.start(Target=target)
    case.batches(1)
    worker.kill()
    case.start(Target=target)
    assert (case.batches(2), emulator.crashes) == ([[1], [1]], 0)


def test_settings_without_effect_are_named(case: Case, tmp_path: pathlib.Path) -> None:
    patterns = [{"eventName": ["DELETE", "INSERT"]}, {"dynamodb": {"NewImage": {"state": ["paid"]}}}]
    (tmp_path / "filters.json").write_text(json.dumps({"Filters": [{"Pattern": json.dumps(it)} for it in patterns]}))
    properties = {"EventSourceArn": {"Fn::GetAtt": ["Table", "StreamArn"]}, "FunctionName": {"Ref": "Function"}}
    properties |= {"StartingPosition": "TRIM_HORIZON", "BatchSize": "1", "Tags": []}
    resource = json.dumps({"Type": "AWS::Lambda::EventSourceMapping", "Properties": properties})
    flags = ("--table", case.name, "--url", case.url, "--filter", f"file://{tmp_path / 'filters.json'}")
    case.respond = lambda event: failed_from(event, 0)
    case.put(1, 2)
    worker = case.start_with(*flags, STATOR_TRIGGER_JSON=resource)
    assert case.batches(2) == [[1], [2]]
    stop(worker)
    log = case.log.read_text()
    for words in ('means "REMOVE"', 'means {"S":["paid"]}', "no effect: FunctionName, Tags", "FunctionResponseTypes"):
        assert words in log
    assert "starting position" not in log
    case.start_with(*flags, STATOR_TRIGGER_JSON=resource)
    assert "the starting position has no effect" in case.log.read_text()


def test_a_replay_takes_trim_horizon_a_date_and_a_time_without_an_offset(case: Case) -> None:
    case.put(1)
    case.start(StartingPosition="LATEST")
    replay = ("trigger", "replay", case.name, "--from")
    assert "from the oldest record" in case.stator(*replay, "TRIM_HORIZON").err
    assert case.batches(1) == [[1]]
    assert "from 2020-05-01T00:00:00Z" in case.stator(*replay, "2020-05-01").err
    assert "from 2020-05-01T12:30:00Z" in case.stator(*replay, "2020-05-01 12:30").err
    assert "such as 2026-05-01T12:00:00Z" in case.stator(*replay, "yesterday", code=2).err


def test_a_code_fence_and_a_comment_are_named(case: Case) -> None:
    run = ("trigger", "run", case.name, "--table", case.name, "--url", case.url)
    assert "line 1 is a code fence" in case.stator(*run, "--config-json", "```json\n{}\n```", code=1).err
    assert "line 2 is a comment" in case.stator(*run, "--filter", '{\n// paid\n"a": [1]}', code=1).err


def test_a_worker_that_is_denied_lists_its_permissions(tls_node: TlsNode, tmp_path: pathlib.Path) -> None:
    stator = tls_node.stator(tls_node.session(allow("dynamodb:ListTables")))
    said = stator("trigger", "run", "mail", "--table", tls_node.table()[0], "--url", tmp_path.as_uri(), code=1).err
    assert "GetShardIterator" in said and "`scan`" not in said
