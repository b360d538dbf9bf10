"""Fixtures of the conformance suite.

By default the suite starts a storage node (`storage-node dev`) and a cache in front of it and runs every test
against both. With `--cluster` it starts three nodes (`storage-node serve`, which verifies signatures) instead; with
`--unrest` their leaders change all the time: an answer may come late or time out, and is never wrong. With
`--endpoint URL` it runs against that endpoint (the real service included), with the credentials of the environment.

Exports and imports need an object store: by default a directory, with `--object-store` a server of our own, and
with `--endpoint` the S3 at `--s3-endpoint`.
"""

import itertools
import os
import pathlib
import sys
import threading
import time
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import (
    AWSHTTPConnection,
    AWSHTTPConnectionPool,
    AWSHTTPSConnection,
    AWSHTTPSConnectionPool,
    AWSRequest,
)
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

# The harness is beside the benchmarks, which import it without pytest.
sys.path.append(str(pathlib.Path(__file__).parents[1] / "tools"))
from harness import DaxProxy, DevNode, Member, member_ports, write_credentials  # noqa: E402

REGION = os.environ.get("AWS_REGION", "us-east-1")
ACCESS_KEY = os.environ.get("AWS_ACCESS_KEY_ID", "local")
SECRET_KEY = os.environ.get("AWS_SECRET_ACCESS_KEY", "local")
# What a program needs to start in an otherwise empty environment. A relocated Python does not find its library without the second.
SEARCH_PATHS = {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ}
# What PutItem, UpdateItem and DeleteItem put before what they refuse about a request as such.
DETECTED = "1 validation error detected: "
pytest.register_assert_rewrite("jobs")


class ExpiresWhenIdle:
    """A server closes a connection after an idle minute. A request that is sent just then fails, and these clients do not retry."""

    idle_seconds_max = 45
    answered = 0.0

    def getresponse(self):
        response = super().getresponse()
        self.answered = time.monotonic()
        return response

    @property
    def is_connected(self):
        """The pool asks this before it reuses a connection."""
        return time.monotonic() - self.answered < self.idle_seconds_max and super().is_connected


class HttpConnection(ExpiresWhenIdle, AWSHTTPConnection):
    pass


class HttpsConnection(ExpiresWhenIdle, AWSHTTPSConnection):
    pass


AWSHTTPConnectionPool.ConnectionCls = HttpConnection
AWSHTTPSConnectionPool.ConnectionCls = HttpsConnection


def pytest_addoption(parser):
    parser.addoption("--endpoint", default=None, help="run against this endpoint, not a node of our own")
    parser.addoption("--cluster", action="store_true", help="run against three nodes of our own")
    parser.addoption("--unrest", action="store_true", help="change the leaders of --cluster all the time")
    stores = ["directory", "s3-server", "moto", "azurite", "minio", "seaweedfs"]
    parser.addoption("--object-store", default="directory", choices=stores, help="where our nodes keep backups")
    parser.addoption("--s3-endpoint", default=None, help="where exports and imports of --endpoint have their buckets")


def pytest_configure(config):
    config.addinivalue_line("markers", "endpoints(name, …): by default run against these only, of `node` and `cache`")


def pytest_generate_tests(metafunc):
    if "endpoint" in metafunc.fixturenames:
        given = metafunc.config.getoption("--endpoint")
        marker = metafunc.definition.get_closest_marker("endpoints")
        names = marker.args if marker else ["node", "cache"]
        if given:
            names = ["given"]
        elif metafunc.config.getoption("--cluster"):
            names = ["cluster"]
        metafunc.parametrize("endpoint", names, indirect=True, scope="session")


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    with DevNode(tmp_path_factory.mktemp("node")) as running:
        yield running.url


class Cluster:
    """Three nodes (`storage-node serve`) that take the key of the environment."""

    def __init__(self, folder, *flags):
        self.folder = folder
        write_credentials(folder, ACCESS_KEY, SECRET_KEY)
        ports = [member_ports() for _ in range(3)]
        peers = {f"node-{number}": f"127.0.0.1:{own['rpc']}" for number, own in enumerate(ports)}
        # With several groups, the suite covers transactions and moves across them. `dev` has one.
        flags = ("--groups=6", *flags)
        self.nodes = [
            Member(folder, name, f"--rack=rack-{number}", *flags, ports=ports[number], peers=peers).spawn()
            for number, name in enumerate(peers)
        ]
        for node in self.nodes:
            node.wait_until_ready()
        # For each node: the API, RPC, admin and ops port.
        self.ports = [list(own.values()) for own in ports]
        self.url = self.nodes[0].url

    def hand_over(self, number):
        """Has a node hand away what it leads."""
        url = f"http://127.0.0.1:{self.ports[0][2]}/v1/nodes/node-{number}/drain-leaders"
        request = AWSRequest("POST", url)
        SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), "stator-admin", REGION).add_auth(request)
        prepared = urllib.request.Request(url, method="POST", headers=dict(request.headers))
        urllib.request.urlopen(prepared, timeout=20).close()

    def stop(self):
        for node in reversed(self.nodes):
            node.stop()


@pytest.fixture(scope="session")
def cluster(request, tmp_path_factory):
    """The suite speaks to the first node, which leads only some of the groups."""
    running = Cluster(tmp_path_factory.mktemp("cluster"))
    ended = threading.Event()

    def hand_over():
        for turn in itertools.count(1):
            # Backups and other jobs restart with each leader of the meta group. A slow machine needs the lull to finish them.
            if ended.wait(0.2 if turn % 50 else 4):
                return
            running.hand_over(turn % 3)

    with ThreadPoolExecutor() as pool:
        if not request.config.getoption("--unrest"):
            ended.set()
        unrest = pool.submit(hand_over)
        yield running.url
        ended.set()
        unrest.result()  # fails if the leaders were left alone
    running.stop()


@pytest.fixture(scope="session")
def cache(node, tmp_path_factory):
    with DaxProxy("dev", tmp_path_factory.mktemp("cache"), node, "--coherent") as running:
        yield running.url


@pytest.fixture(scope="session")
def object_store(request, tmp_path_factory):
    """Where our nodes keep backups, and where exports and imports have their buckets."""
    import object_stores  # not above: tests/dax takes this file without its neighbours

    with object_stores.of_run(request.config, tmp_path_factory.mktemp("store")) as store:
        with pytest.MonkeyPatch.context() as environment:
            for name, value in store.variables.items():
                environment.setenv(name, value)
            yield store


@pytest.fixture(scope="session")
def endpoint(request):
    if request.param == "given":
        return request.config.getoption("--endpoint")
    # The nodes start after it, and find it in their environment.
    request.getfixturevalue("object_store")
    return request.getfixturevalue(request.param)


@pytest.fixture(scope="session")
def client(endpoint, request):
    made = make_client(endpoint)
    if request.config.getoption("--unrest"):
        made.leaders_change = True
        for operation in ("TransactWriteItems", "TransactGetItems"):
            made.meta.events.register(f"needs-retry.dynamodb.{operation}", pause_before_retry)
    return made


def pause_before_retry(response, attempts, **_):
    """With new leaders five times a second, a transaction can time out. Its retry has the same token, so it counts once."""
    code = response and response[1].get("Error", {}).get("Code")
    is_unknown = code == "InternalServerError" or (attempts > 1 and code == "TransactionInProgressException")
    return 0.5 if is_unknown and attempts < 20 else None


@pytest.fixture
def local_settings(request):
    """For settings with nothing behind them yet: `dev` stores them, a cluster refuses them."""
    if request.node.callspec.params["endpoint"] == "cluster":
        pytest.skip("refused by a cluster")


@pytest.fixture
def hit_units(request, client, hash_table, sorted_table):
    """Units of an eventually consistent read of an item just written: a hit of the cache costs none.

    A coherent cache has no hits of a table until it follows the table's changes, so this waits for a hit of another key.
    """
    through_cache = request.node.callspec.params["endpoint"] == "cache"
    other, deadline = {"S": "hit-units"}, time.monotonic() + 60
    for table, key in ((hash_table, {"pk": other}), (sorted_table, {"pk": other, "sk": other})):
        read = {"TableName": table, "Key": key, "ReturnConsumedCapacity": "TOTAL"}
        while through_cache and client.get_item(**read)["ConsumedCapacity"]["CapacityUnits"]:
            assert time.monotonic() < deadline, f"no hit of {table}"
            time.sleep(0.05)
    return lambda units: 0.0 if through_cache else units


def make_client(endpoint, **config):
    settings = {"retries": {"total_max_attempts": 1}, "parameter_validation": False, **config}
    return boto3.client(
        "dynamodb",
        endpoint_url=endpoint,
        region_name=REGION,
        aws_access_key_id=ACCESS_KEY,
        aws_secret_access_key=SECRET_KEY,
        config=Config(**settings),
    )


def client_of(endpoint, region, service="dynamodb"):
    return boto3.client(
        service,
        endpoint_url=endpoint,
        region_name=region,
        aws_access_key_id=ACCESS_KEY,
        aws_secret_access_key=SECRET_KEY,
        config=Config(retries={"total_max_attempts": 1}),
    )


def create_table(client, partition_key="S", sort_key=None, extra=(), **settings):
    """Makes a table with keys `pk` and, where a type is given, `sk`; waits until it is ACTIVE.

    `extra` are definitions of attributes that only indexes need.
    """
    name = f"conformance-{uuid.uuid4().hex[:12]}"
    schema = [{"AttributeName": "pk", "KeyType": "HASH"}]
    attributes = [{"AttributeName": "pk", "AttributeType": partition_key}]
    if sort_key:
        schema.append({"AttributeName": "sk", "KeyType": "RANGE"})
        attributes.append({"AttributeName": "sk", "AttributeType": sort_key})
    attributes += extra
    settings.setdefault("BillingMode", "PAY_PER_REQUEST")
    client.create_table(TableName=name, KeySchema=schema, AttributeDefinitions=attributes, **settings)
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    return name


@pytest.fixture(scope="session")
def hash_table(client):
    name = create_table(client)
    yield name
    client.delete_table(TableName=name)


@pytest.fixture(scope="session")
def sorted_table(client):
    name = create_table(client, sort_key="S")
    yield name
    client.delete_table(TableName=name)


@pytest.fixture(scope="session")
def number_sorted_table(client):
    name = create_table(client, sort_key="N")
    yield name
    client.delete_table(TableName=name)


@pytest.fixture
def pk():
    """A partition key that no other test uses."""
    return {"S": uuid.uuid4().hex}


class Refused:
    """What a refused call said."""

    def __init__(self, error):
        self.response = error.response
        self.code = error.response["Error"]["Code"]
        self.message = error.response["Error"].get("Message", "")
        self.status = error.response["ResponseMetadata"]["HTTPStatusCode"]


@pytest.fixture
def refused():
    """Calls a function that must be refused, and returns what it was told."""

    def call(function, *arguments, **parameters):
        with pytest.raises(ClientError) as caught:
            function(*arguments, **parameters)
        return Refused(caught.value)

    return call


@pytest.fixture
def invalid(refused):
    """Calls a function that must be refused with a ValidationException of exactly this message."""

    def call(message, function, **parameters):
        answer = refused(function, **parameters)
        assert (answer.code, answer.status) == ("ValidationException", 400)
        assert answer.message == message

    return call
