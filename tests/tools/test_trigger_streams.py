"""A trigger whose table gets a new stream or is replaced, and one whose stream behaves as Amazon documents.

The scenarios mostly wait, so they run side by side.
"""

import concurrent.futures
import contextlib
import datetime
import gzip
import json
import time
from collections.abc import Callable, Iterator

import pytest
from amazon import Amazon, amazon_before
from amazon_stream import Shape, Stream
from cli_support import dev_node, eventually
from conftest import conformance
from harness import files_in, free_ports
from migrate_support import Endpoint, metrics
from test_trigger import Case, stop
from trigger_support import STREAM
from world import faked_clock, set_clock

pytestmark = pytest.mark.extended


def renew_stream(case: Case) -> None:
    case.set_stream({"StreamEnabled": False})
    case.set_stream(STREAM)


def stream_arn(case: Case) -> str:
    return case.client.describe_table(TableName=case.name)["Table"]["LatestStreamArn"]


def a_later_second() -> str:
    time.sleep(1.05)
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


def at_amazon(case: Case, shape: Shape) -> tuple[Amazon, Stream]:
    """Workers that start from now on go through it."""
    amazon = case.stack.enter_context(amazon_before(case.node, shape))
    case.node = amazon.url
    return amazon, amazon.stream(stream_arn(case))


def old_streams_are_finished_first_and_a_replay_skips_none_of_their_records(case: Case) -> None:
    case.put(1)
    worker = case.start()
    case.batches(1)
    stop(worker)
    arns = []
    for n in (2, 3):
        case.put(n)
        arns.append(stream_arn(case))
        renew_stream(case)
    case.put(4)
    case.start("--replay-from", a_later_second())
    case.put(5)
    eventually(lambda: 5 in case.delivered())
    assert case.delivered() == [1, 2, 3, 4, 5]
    assert [event["Records"][0]["eventSourceARN"] for event in case.events[1:4]] == [*arns, stream_arn(case)]
    eventually(lambda: case.status()["state"] == "running")
    assert f"the end of the stream {arns[0]}" in case.stator("trigger", "status", case.name, code=3).out
    case.stator("trigger", "acknowledge", case.name)
    case.stator("trigger", "status", case.name)


def a_paused_worker_keeps_the_old_records_through_a_replay(case: Case) -> None:
    case.start(Enabled=False, StartingPosition="LATEST")
    case.put(1)
    renew_stream(case)
    case.put(2)
    case.stator("trigger", "replay", case.name, "--from", a_later_second())
    case.stator("trigger", "resume", case.name)
    case.put(3)
    eventually(lambda: 3 in case.delivered() or "error" in case.log.read_text())
    assert case.delivered() == [1, 2, 3]


def running_workers_wait_for_the_next_stream(case: Case) -> None:
    [ops] = free_ports(1)
    workers = [case.start(f"--ops-listen=127.0.0.1:{ops}"), case.start()]
    case.put(1)
    case.set_stream({"StreamEnabled": False})
    eventually(lambda: "all its records are done" in case.log.read_text())
    case.put(2)
    eventually(lambda: "misses all changes" in str(case.status()["problems"]))
    case.stator("trigger", "replay", case.name, "--from=TRIM_HORIZON")
    eventually(lambda: case.delivered().count(1) > 1 and case.log.read_text().count("records are done") > 1)
    case.set_stream(STREAM)
    case.put(3)
    eventually(lambda: 3 in case.delivered() or workers[1].poll())
    assert (sorted(set(case.delivered())), [worker.poll() for worker in workers]) == ([1, 3], [None, None])
    eventually(lambda: f'stator_trigger_gap{{trigger="{case.name}"}} 1' in metrics(ops))
    case.stator("trigger", "replay", case.name, "--from", a_later_second())
    assert case.status()["gap"] is None


def an_old_stream_that_is_gone_counts_as_expired(case: Case) -> None:
    node = case.stack.enter_context(dev_node(case.log.parent / "node", "--stream-retention-seconds=1"))
    case = Case(node, case.log.parent, case.stack)
    stop(case.start(StartingPosition="LATEST"))
    case.put(1)
    old, streams = stream_arn(case), conformance.client_of(node, conformance.REGION, "dynamodbstreams")
    renew_stream(case)
    eventually(lambda: old not in [it["StreamArn"] for it in streams.list_streams()["Streams"]])
    case.start()
    assert eventually(lambda: case.status()["expired"]) and case.status()["gap"]["afterStreamArn"] == old


def replace_table(case: Case) -> None:
    Endpoint(case.node).delete(case.name)
    keys = [{"AttributeName": "pk", "KeyType": "HASH"}]
    Endpoint(case.node).create(
        case.name, KeySchema=keys, AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}]
    )


def one_replay_is_enough_for_a_new_table_and_none_for_another(case: Case) -> None:
    stop(case.start())
    case.put(1)
    replace_table(case)
    case.put(2)
    case.stator("trigger", "replay", case.name, "--from=TRIM_HORIZON")
    other = conformance.create_table(case.client, StreamSpecification=STREAM)
    assert "already follows" in case.stator("trigger", "run", case.name, "-t", other, "--url", case.url, code=1).err
    worker = case.start()
    eventually(lambda: 2 in case.delivered() or worker.poll())
    assert case.delivered() == [1, 2]


def a_worker_whose_clock_is_ahead_skips_nothing(case: Case) -> None:
    set_clock(case.log.parent, 240)
    case.start_with("--table", case.name, "--url", case.url, **faked_clock(case.log.parent))
    assert "seconds ahead of" in case.log.read_text()
    case.put(1)
    assert case.batches(1) == [[1]]


def a_new_table_inherits_no_checkpoints(case: Case) -> None:
    stop(case.start())
    case.put(1)
    replace_table(case)
    case.put(2)
    refused = case.stator("trigger", "run", case.name, "-t", case.name, "--url", case.url, code=1)
    assert "was deleted and created again, or restored" in refused.err and "trigger replay" in refused.err
    assert "was deleted and created again" in case.status()["lastError"]["message"]
    assert case.delivered() == [1]
    case.stator("trigger", "replay", case.name, "--from", "2020-01-01T00:00:00Z")
    case.start()
    assert case.batches(2) == [[1], [2]]
    assert case.status()["gap"] is None


def the_state_of_the_last_release_is_bound_to_its_table(case: Case) -> None:
    stop(case.start())
    key = {"consumer": {"S": f"trigger/{case.name}"}, "entry": {"S": "control"}}

    def control() -> str:
        return case.client.get_item(TableName="stator-consumers", Key=key, ConsistentRead=True)["Item"]["json"]["S"]

    old = json.loads(control())
    old["origin"].pop("tableId", None)
    case.client.put_item(
        TableName="stator-consumers", Item=key | {"json": {"S": json.dumps(old)}, "version": {"S": "1"}}
    )
    case.put(1)
    renew_stream(case)
    case.start(Enabled=False)
    assert case.client.describe_table(TableName=case.name)["Table"]["TableId"] in control()
    case.stator("trigger", "resume", case.name)
    assert case.batches(1) == [[1]]


def the_lag_is_unknown_in_a_closed_shard(case: Case) -> None:
    _, stream = at_amazon(case, Shape(partitions=1, history=[20, 10]))
    stream.holds_closed_shards, [ops] = True, free_ports(1)
    case.start(f"--ops-listen=127.0.0.1:{ops}", "--filter", '{"eventName": ["INSERT"]}')
    case.put(1)
    eventually(lambda: stream.closed()[0].calls > 20)
    # The lag is unknown at the start too, so the worker first gets two rounds. On a busy machine they take longer.
    time.sleep(4)
    eventually(lambda: case.status()["lagMillis"] is None and "stator_trigger_lag_seconds{" not in metrics(ops))
    stream.holds_closed_shards = False
    eventually(lambda: case.status()["lagMillis"] == 0)
    assert case.delivered() == [1]


def a_large_stream_is_described_within_the_limit(case: Case) -> None:
    amazon, stream = at_amazon(case, Shape(partitions=1, history=range(30, 0, -1), shards_per_description=2))
    case.start(StartingPosition="LATEST")
    # The periodic listing of all shards may find a child first.
    for count in range(1, 6):
        with amazon.lock:
            stream.roll_over(0)
        case.put(count)
        assert case.batches(count) == [[number] for number in range(1, count + 1)]
        if amazon.calls["DescribeStream of children"]:
            break
    assert amazon.calls["DescribeStream of children"] and not amazon.refusals["DescribeStream LimitExceededException"]


def a_worker_outlasts_an_expired_key_and_other_readers(case: Case) -> None:
    (amazon, stream), [ops] = at_amazon(case, Shape()), free_ports(1)
    worker = case.start(f"--ops-listen=127.0.0.1:{ops}")
    eventually(lambda: amazon.calls["GetRecords"])
    amazon.is_key_expired = True
    case.put(1)
    eventually(lambda: "renew the key" in case.log.read_text())
    refusals = [line for line in case.log.read_text().split("\n")[:-1] if "is expired" in line and "will retry" in line]
    assert all("renew the key" in line for line in refusals), refusals
    eventually(lambda: f'stator_trigger_outage{{trigger="{case.name}"}} 1' in metrics(ops))
    amazon.is_key_expired, stream.other_readers = False, 2
    eventually(
        lambda: (
            "problem: cannot read shard" in (said := case.stator("trigger", "status", case.name, code=None).out)
            and "only two readers" in said
        )
    )
    stream.other_readers = 1
    assert case.batches(1) == [[1]]
    eventually(lambda: not case.status()["problems"])
    stop(worker)


def files_mark_the_expiries_of_another_region(case: Case) -> None:
    amazon, _ = at_amazon(case, Shape())
    amazon.is_global, lake = True, case.log.parent / "lake"
    lake.mkdir()
    ttl = {"Enabled": True, "AttributeName": "t"}
    case.client.update_time_to_live(TableName=case.name, TimeToLiveSpecification=ttl)
    case.put(1, t={"N": str(int(time.time()) - 10)})
    case.start(Target={"Files": {"Url": f"file://{lake}"}}, MaximumBatchingWindowInSeconds=0)

    def removals() -> list[bool]:
        lines = [line for file in files_in(lake, "*.gz") for line in gzip.decompress(file.read_bytes()).splitlines()]
        return [row["expired"] for row in map(json.loads, lines) if row["event_name"] == "REMOVE"]

    assert eventually(removals) == [True]


SCENARIOS: dict[str, Callable[[Case], None]] = {
    scenario.__name__: scenario
    for scenario in (
        old_streams_are_finished_first_and_a_replay_skips_none_of_their_records,
        a_paused_worker_keeps_the_old_records_through_a_replay,
        running_workers_wait_for_the_next_stream,
        an_old_stream_that_is_gone_counts_as_expired,
        one_replay_is_enough_for_a_new_table_and_none_for_another,
        a_worker_whose_clock_is_ahead_skips_nothing,
        a_new_table_inherits_no_checkpoints,
        the_state_of_the_last_release_is_bound_to_its_table,
        the_lag_is_unknown_in_a_closed_shard,
        a_large_stream_is_described_within_the_limit,
        a_worker_outlasts_an_expired_key_and_other_readers,
        files_mark_the_expiries_of_another_region,
    )
}
Outcomes = dict[str, concurrent.futures.Future[None]]


@pytest.fixture(scope="module")
def outcomes(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Outcomes]:
    """Starts the selected scenarios."""
    folder = tmp_path_factory.mktemp("streams")
    selected = [test.callspec.params["scenario"] for test in request.session.items if test.module is request.module]

    def run(name: str, case: Case) -> None:
        with case.stack:
            SCENARIOS[name](case)

    with dev_node(folder / "node", "--ttl-scan-seconds=1") as node, concurrent.futures.ThreadPoolExecutor(12) as pool:
        cases = {name: Case(node, tmp_path_factory.mktemp("case"), contextlib.ExitStack()) for name in selected}
        yield {name: pool.submit(run, name, case) for name, case in cases.items()}


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_trigger(scenario: str, outcomes: Outcomes) -> None:
    outcomes[scenario].result()
