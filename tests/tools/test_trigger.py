"""`stator trigger` with a node and a handler."""

import contextlib
import datetime
import json
import pathlib
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

import pytest
from cli_support import DEADLINE_SECONDS, Stator, dev_node, eventually, rows
from conftest import conformance
from dateutil.parser import isoparse
from harness import free_ports
from trigger_support import STREAM, Answer, Json, answer, failed_from, numbers, serving

pytestmark = pytest.mark.extended


class Case:
    """A table with a stream, a handler, and a trigger that is named after the table."""

    def __init__(self, node: str, folder: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self.node, self.log, self.stack = node, folder / "log", stack
        self.client, self.stator = conformance.make_client(node), Stator("--endpoint", node)
        self.name = conformance.create_table(self.client, sort_key="N", StreamSpecification=STREAM)
        self.events: list[Json] = []
        self.respond: Callable[[Json], Answer] = lambda _: Answer()
        self.url = stack.enter_context(serving(self.handle))

    def handle(self, body: bytes) -> Answer:
        self.events.append(event := json.loads(body))
        return self.respond(event)

    def put(self, *values: int, pk: str = "a", item: int | None = None, **more: Json) -> None:
        """One partition key keeps the records in one shard."""
        for n in values:
            key = {"pk": {"S": pk}, "sk": {"N": str(n if item is None else item)}}
            self.client.put_item(TableName=self.name, Item={**key, "n": {"N": str(n)}, **more})

    def set_stream(self, specification: Json) -> None:
        self.client.update_table(TableName=self.name, StreamSpecification=specification)
        eventually(lambda: self.client.describe_table(TableName=self.name)["Table"]["TableStatus"] == "ACTIVE")

    def start(self, *flags: str, **settings: object) -> subprocess.Popen[str]:
        defaults = {"TableName": self.name, "Target": {"Http": {"Url": self.url}}, "StartingPosition": "TRIM_HORIZON"}
        return self.start_with(*flags, STATOR_TRIGGER_JSON=json.dumps(defaults | settings))

    def start_with(self, *flags: str, **variables: str) -> subprocess.Popen[str]:
        stator = Stator("--endpoint", self.node, **variables)
        with self.log.open("w") as log:
            worker = self.stack.enter_context(stator.started("trigger", "run", self.name, *flags, stderr=log))
        eventually(lambda: "is ready" in self.log.read_text() or worker.poll() is not None)
        assert worker.poll() is None, self.log.read_text()
        return worker

    def batches(self, count: int) -> list[list[int]]:
        eventually(lambda: len(self.events) >= count)
        return [numbers(event) for event in self.events]

    def delivered(self) -> list[int]:
        return [n for event in list(self.events) for n in numbers(event)]

    def status(self) -> Json:
        return self.stator.json("trigger", "status", self.name, code=None)


def stop(worker: subprocess.Popen[str]) -> None:
    worker.terminate()
    assert worker.wait(DEADLINE_SECONDS) == 0


@pytest.fixture(scope="module")
def own_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with dev_node(tmp_path_factory.mktemp("trigger") / "node", "--ttl-scan-seconds=1") as url:
        yield url


@pytest.fixture
def case(own_node: str, tmp_path: pathlib.Path) -> Iterator[Case]:
    with contextlib.ExitStack() as stack:
        yield Case(own_node, tmp_path, stack)


def test_a_handler_gets_lambdas_event_and_a_restart_goes_on_at_the_checkpoint(case: Case) -> None:
    case.put(0)
    flags = ("--table", case.name, "--url", case.url)
    (ops,) = free_ports(1)
    worker = case.start_with(*flags, f"--ops-listen=127.0.0.1:{ops}")
    case.put(1)
    assert case.batches(1) == [[1]]
    assert list(case.events[0]) == ["Records"]
    (record,) = map(dict, case.events[0]["Records"])
    change = record.pop("dynamodb")
    assert record.pop("eventID")
    assert record == {
        "eventName": "INSERT",
        "eventVersion": "1.1",
        "eventSource": "aws:dynamodb",
        "awsRegion": conformance.REGION,
        "eventSourceARN": case.client.describe_table(TableName=case.name)["Table"]["LatestStreamArn"],
    }
    assert change["Keys"] == {"pk": {"S": "a"}, "sk": {"N": "1"}}

    def get(path: str) -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{ops}/{path}") as response:
            return response.read().decode()

    label = f'trigger="{case.name}"'
    eventually(lambda: f'stator_trigger_records{{{label},outcome="delivered"}} 1' in get("metrics"))
    eventually(lambda: f"stator_trigger_lag_seconds{{{label}}}" in get("metrics"))
    assert all(
        f"stator_trigger_{name}{{{label}}} 0" in get("metrics") for name in ("blocked_shards", "expired", "paused")
    )
    assert get("readyz") == "ready\n"
    assert ["State", "running"] in rows(case.stator("trigger", "status", case.name).out)
    assert [case.name, case.name, "running"] in [row[:3] for row in rows(case.stator("trigger", "list").out)]
    assert "has workers" in case.stator("trigger", "delete", case.name, "--yes", code=1).err

    stop(worker)
    assert "no worker has reported" in case.stator("trigger", "status", case.name, code=3).out
    case.put(2)
    worker = case.start_with(*flags)
    assert case.batches(2) == [[1], [2]]
    stop(worker)
    case.stator("trigger", "delete", case.name, "--yes")
    assert "has no trigger" in case.stator("trigger", "status", case.name, code=1).err


def test_mistakes_are_refused_with_their_remedy(case: Case, tmp_path: pathlib.Path) -> None:
    def refusal(*flags: object, code: int = 1) -> str:
        return case.stator("trigger", "run", *flags, code=code).err

    plain = conformance.create_table(case.client)
    assert f"update-table {plain} --stream new-and-old-images" in refusal("t", "-t", plain, "--url", case.url)
    flags = ("t", "--table", case.name, "--url", case.url)
    assert "BatchSize must be from 1 to 10000" in refusal(*flags, "--batch-size", 0)
    assert "`eventName`: a value must be in a list" in refusal(*flags, "--filter", '{"eventName": "INSERT"}')
    assert "in the future" in refusal(*flags, "--replay-from", "2999-01-01T00:00:00Z")
    assert "--url" in refusal("t", "--table", case.name, code=2)
    assert "begins with a letter" in refusal("../t", *flags[1:], code=2)
    (tmp_path / "settings.json").write_text('{\r\n"Batchsize": 1}\r\n', encoding="utf-16")
    assert "unknown field `Batchsize`" in refusal("t", "--config", tmp_path / "settings.json")
    assert "has no trigger typo" in case.stator("trigger", "pause", "typo", code=1).err


def test_filters_select_expired_items_and_others(case: Case) -> None:
    expired = {"userIdentity": {"type": ["Service"], "principalId": ["dynamodb.amazonaws.com"]}}
    large = {"dynamodb": {"NewImage": {"n": {"N": [{"prefix": "10"}]}}}}
    case.client.update_time_to_live(
        TableName=case.name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"}
    )
    case.put(1, 100)
    case.client.delete_item(TableName=case.name, Key={"pk": {"S": "a"}, "sk": {"N": "1"}})
    case.put(2, t={"N": str(int(time.time()) - 10)})
    worker = case.start("--filter", json.dumps(expired), "--filter", json.dumps(large), BatchSize=1)
    eventually(lambda: len(case.events) == 2)
    (insert,), (removal,) = (event["Records"] for event in case.events)
    assert (insert["dynamodb"]["Keys"]["sk"], removal["dynamodb"]["Keys"]["sk"]) == ({"N": "100"}, {"N": "2"})
    assert removal["userIdentity"] == {"type": "Service", "principalId": "dynamodb.amazonaws.com"}
    stop(worker)
    assert case.status()["counts"]["filtered"] == 3


def test_batches_wait_for_their_size_or_for_six_megabytes(case: Case) -> None:
    case.put(1, 2)
    case.start(BatchSize=20, MaximumBatchingWindowInSeconds=300)
    case.put(*range(3, 21))
    assert case.batches(1) == [list(range(1, 21))]
    case.put(*range(21, 39), text={"S": "x" * 360_000})
    assert case.batches(2)[1] == list(range(21, 38))


def test_every_kind_of_failure_brings_the_identical_batch_again(case: Case) -> None:
    failures = [
        Answer(500),
        answer({"errorMessage": "secret", "errorType": "KeyError"}),
        Answer(body=b"Task timed out after 3.00 seconds"),
        Answer(headers={"X-Amz-Function-Error": "Unhandled"}),
    ]
    case.respond = lambda _: failures.pop() if failures else Answer()
    case.put(1, 2, 3)
    case.start(BatchSize=2)
    assert case.batches(6) == [[1, 2]] * 5 + [[3]]
    assert case.events[0] == case.events[4]
    assert "failed: KeyError" in case.log.read_text()
    assert "secret" not in case.log.read_text()


def test_bisection_finds_the_bad_record_and_its_destination_must_take_it(case: Case) -> None:
    messages: list[Json] = []

    def destination(body: bytes) -> Answer:
        messages.append(json.loads(body))
        return answer({"errorType": "Full"}) if len(messages) == 1 else Answer()

    outages = [Answer(503)]
    case.respond = lambda event: outages.pop() if outages else Answer(500 if 3 in numbers(event) else 200)
    case.put(1, 2, 3, 4, 5)
    on_failure = {"OnFailure": {"Destination": case.stack.enter_context(serving(destination))}}
    worker = case.start(BisectBatchOnFunctionError=True, MaximumRetryAttempts=1, DestinationConfig=on_failure)
    assert case.batches(7) == [[1, 2, 3, 4, 5], [1, 2, 3, 4, 5], [1, 2, 3], [1, 2], [3], [3], [4, 5]]
    _, message = messages
    context = message["requestContext"]
    assert (context["condition"], context["approximateInvokeCount"]) == ("RetryAttemptsExhausted", 2)
    assert json.loads(message["payload"]) == case.events[4]
    info, streams = (
        message["DDBStreamBatchInfo"],
        conformance.client_of(case.node, conformance.REGION, "dynamodbstreams"),
    )
    iterator = streams.get_shard_iterator(
        StreamArn=info["streamArn"],
        ShardId=info["shardId"],
        ShardIteratorType="AT_SEQUENCE_NUMBER",
        SequenceNumber=info["startSequenceNumber"],
    )
    assert numbers(streams.get_records(ShardIterator=iterator["ShardIterator"], Limit=info["batchSize"])) == [3]
    stop(worker)
    assert case.status()["counts"]["givenUp"] == 1


def test_a_partial_failure_repeats_the_tail_and_a_lost_batch_is_logged(case: Case) -> None:
    case.respond = lambda event: failed_from(event, numbers(event).index(3)) if 3 in numbers(event) else Answer()
    case.put(1, 2, 3, 4, 5)
    case.start(BatchSize=4, FunctionResponseTypes=["ReportBatchItemFailures"], MaximumRetryAttempts=1)
    assert case.batches(3) == [[1, 2, 3, 4], [3, 4], [5]]
    assert "gave up a batch" in case.log.read_text()


def test_a_record_that_always_fails_is_named_and_holds_up_only_its_shard(case: Case) -> None:
    case.respond = lambda event: Answer(500 if 0 in numbers(event) else 200)
    case.put(0, 1)
    for n in range(2, 22):
        case.put(n, pk=str(n))
    case.start(BatchSize=1)
    (blocked,) = eventually(lambda: case.status()["blocked"])
    eventually(lambda: max(case.delivered()) > 1)
    assert 1 not in case.delivered()
    failing = next(event for event in case.events if numbers(event) == [0])
    assert blocked["sequenceNumber"] == failing["Records"][0]["dynamodb"]["SequenceNumber"]
    named = f"""is blocked at record {blocked["sequenceNumber"]} with the key {{"pk":{{"S":"a"}},"sk":{{"N":"0"}}}}"""
    assert named in case.stator("trigger", "status", case.name, code=3).out
    case.respond = lambda _: Answer()
    eventually(lambda: set(case.delivered()) == set(range(22)))


def test_parallel_batches_pass_a_slow_item_and_the_checkpoint_does_not(case: Case) -> None:
    released = threading.Event()
    case.stack.callback(released.set)
    case.respond = lambda event: Answer(200 if numbers(event) != [0] or released.wait(DEADLINE_SECONDS) else 500)
    case.put(0, 1, item=0)
    case.put(*range(2, 12))
    worker = case.start(BatchSize=1, ParallelizationFactor=10)
    eventually(lambda: 0 in case.delivered() and len(case.events) > 4)
    stop(worker)
    assert 1 not in case.delivered()
    assert case.status()["counts"] == {}
    released.set()
    case.start()
    eventually(lambda: list(range(12)) in map(numbers, list(case.events)))


def test_a_tumbling_window_counts_its_records(case: Case) -> None:
    case.respond = lambda event: answer({"state": {"count": event["state"].get("count", 0) + len(event["Records"])}})
    case.put(1, 2, 3)
    case.start(BatchSize=1, TumblingWindowInSeconds=1)

    def finals() -> list[Json]:
        return [event for event in list(case.events) if event["isFinalInvokeForWindow"]]

    eventually(lambda: sum(event["state"]["count"] for event in finals()) == 3)
    assert case.events[0]["state"] == {}
    for event in case.events:
        start, end = (isoparse(event["window"][edge]).timestamp() for edge in ("start", "end"))
        times = [record["dynamodb"]["ApproximateCreationDateTime"] for record in event["Records"]]
        assert (end - start, times) == (1, [] if event["isFinalInvokeForWindow"] else [start])
        assert event["shardId"].startswith("shardId-") and not event["isWindowTerminatedEarly"]


def test_the_state_of_a_window_survives_a_restart(case: Case) -> None:
    case.respond = lambda event: Answer(500) if event["state"] else answer({"state": {"seen": numbers(event)}})
    case.put(1, 2)
    worker = case.start(BatchSize=1, TumblingWindowInSeconds=900)
    case.batches(2)
    stop(worker)
    case.events.clear()
    case.start(BatchSize=1, TumblingWindowInSeconds=900)
    assert case.batches(1)[0] != [1]
    assert case.events[0]["state"] == {"seen": [1]}


def test_pause_resume_and_replay(case: Case) -> None:
    case.put(1)
    second = int(time.time())
    eventually(lambda: time.time() > second + 1.1)
    between = datetime.datetime.now(datetime.timezone.utc).isoformat()
    case.put(2)
    worker = case.start("--replay-from", between)
    assert case.batches(1) == [[2]]
    eventually(lambda: case.status()["counts"] == {"delivered": 1})
    case.stator("trigger", "replay", case.name, "--from", "2020-01-01T00:00:00Z")
    assert case.batches(2) == [[2], [1, 2]]
    eventually(lambda: case.status()["counts"] == {"delivered": 3})
    case.stator("trigger", "pause", case.name)
    stop(worker)

    case.put(3)
    case.start("--replay-from", between)
    assert "paused" in case.log.read_text()
    assert (case.status()["state"], len(case.events)) == ("paused", 2)
    case.stator("trigger", "resume", case.name)
    assert case.batches(3)[2] == [3]


def test_a_disabled_stream_is_read_to_its_end_and_a_replay_then_begins_in_the_new_one(case: Case) -> None:
    stop(case.start(Enabled=False))
    case.put(1)
    case.set_stream({"StreamEnabled": False})
    done = case.stator("trigger", "run", case.name, "-t", case.name, "--url", case.url, "--paused", "false", code=1)
    assert "is disabled, and all its records are done" in done.err
    assert case.delivered() == [1]
    case.set_stream(STREAM)
    case.put(2)
    case.start("--replay-from", "2020-01-01T00:00:00Z")
    assert case.batches(2) == [[1], [2]]


def test_a_name_follows_one_table_and_a_mistyped_filter_is_named(case: Case) -> None:
    stop(case.start(FilterCriteria={"Filters": [{"Pattern": '{"eventname": ["INSERT"]}'}]}))
    assert "filter 1 names `eventname`, which no record has" in case.log.read_text()
    other = conformance.create_table(case.client, StreamSpecification=STREAM)
    refused = case.stator("trigger", "run", case.name, "-t", other, "--url", case.url, code=1)
    assert f"already follows the table {case.name}: choose another name" in refused.err
    assert case.status()["table"] == case.name


def test_a_worker_stops_when_its_protected_state_table_is_deleted(case: Case) -> None:
    table = f"{case.name}-state"
    worker = case.start("--state-table", table)
    assert case.client.describe_table(TableName=table)["Table"]["DeletionProtectionEnabled"]
    case.client.update_table(TableName=table, DeletionProtectionEnabled=False)
    case.client.delete_table(TableName=table)
    assert worker.wait(DEADLINE_SECONDS) == 1
    assert "the checkpoints were deleted" in case.log.read_text()


def test_a_worker_resumes_at_the_stored_checkpoint_when_the_state_goes_back(case: Case) -> None:
    """Old entries are what a running worker sees of a database that was rolled back."""
    case.put(1)
    case.start()
    eventually(lambda: case.status()["counts"] == {"delivered": 1})
    own = {"consumer": {"AttributeValueList": [{"S": f"trigger/{case.name}"}], "ComparisonOperator": "EQ"}}
    old = case.client.query(TableName="stator-consumers", KeyConditions=own, ConsistentRead=True)["Items"]
    case.put(2)
    eventually(lambda: case.status()["counts"] == {"delivered": 2})
    case.client.transact_write_items(
        TransactItems=[{"Put": {"TableName": "stator-consumers", "Item": it}} for it in old]
    )
    eventually(lambda: case.delivered() == [1, 2, 2])


def test_only_records_that_expire_unread_are_reported(tmp_path: pathlib.Path) -> None:
    with dev_node(tmp_path / "node", "--stream-retention-seconds=1") as url, contextlib.ExitStack() as stack:
        case = Case(url, tmp_path, stack)
        streams = conformance.client_of(url, conformance.REGION, "dynamodbstreams")
        arn = case.client.describe_table(TableName=case.name)["Table"]["LatestStreamArn"]

        def is_empty() -> bool:
            for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
                start = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
                try:
                    if streams.get_records(ShardIterator=streams.get_shard_iterator(**start)["ShardIterator"])[
                        "Records"
                    ]:
                        return False
                except streams.exceptions.TrimmedDataAccessException:
                    return False
            return True

        def restart_when_empty() -> subprocess.Popen[str]:
            eventually(is_empty)
            worker = case.start(StartingPosition="LATEST")
            eventually(lambda: case.status()["caughtUpAt"])
            return worker

        case.put(1)
        stop(restart_when_empty())
        worker = restart_when_empty()
        assert case.status()["expired"] is None
        stop(worker)

        case.put(2)
        restart_when_empty()
        assert eventually(lambda: case.status()["expired"])["times"] == 1
        assert "records expired unread" in case.stator("trigger", "status", case.name, code=3).out
        assert case.delivered() == []
