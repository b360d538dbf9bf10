"""Every member of a request in botocore's models is built, refused by name, or listed as without effect.

`members.txt` has the decision for each member, and a node must bear it out at every place where the member can stand.
A wrong value proves only that the node parses a member. The other tests of this suite show what it does.
"""

import json
import re
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any, TypeAlias
from urllib.parse import urlencode

import botocore.session
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.httpsession import URLLib3Session
from botocore.model import OperationModel, Shape
from conftest import ACCESS_KEY, REGION, SECRET_KEY, client_of, create_table
from harness import DevNode
from jobs import until

Json = dict[str, Any]
# Any JSON value. Its type follows from a shape of the model, which mypy does not know.
Value: TypeAlias = Any
SERVICES = ["dynamodb", "dynamodbstreams", "application-autoscaling", "iam", "sts"]
HERE = Path(__file__).parent
PAGE = (HERE.parents[1] / "docs/reference/compatibility.md").read_text()
REPLICA_REGION, NEW_REGION = "ap-south-1", "ap-south-2"


class Decision(Enum):
    """Its value stands before a member's name in `members.txt`."""

    BUILT = ""
    REFUSED = "!"
    WITHOUT_EFFECT = "~"


HEADINGS = {Decision.REFUSED: "Refused parameters", Decision.WITHOUT_EFFECT: "Settings without effect"}


def read_decisions() -> dict[tuple[str, str, str], Decision]:
    """Returns the decisions by service, structure and member."""
    decisions = {}
    text = re.sub(r"(?m)^#.*\n", "", (HERE / "members.txt").read_text())
    for service, structure, members in re.findall(r"(?m)^(\S+) (\S+):(.*)", text):
        for mark, name in re.findall(r"([!~]?)(\w+)", members):
            decisions[service, structure, name] = Decision(mark)
    return decisions


DECISIONS = read_decisions()


@dataclass(frozen=True)
class Place:
    """A member of `structure`, which a request reaches through the members in `path`."""

    operation: OperationModel
    path: tuple[str, ...]
    structure: Shape

    @property
    def name(self) -> str:
        return self.path[-1]

    @property
    def shape(self) -> Shape:
        return self.structure.members[self.name]

    @property
    def key(self) -> tuple[str, str, str]:
        return self.operation.service_model.service_name, self.structure.name, self.name

    def __str__(self) -> str:
        return f"{self.operation.name} {'.'.join(self.path)} (in {self.structure.name})"


def element(shape: Shape) -> Shape:
    """Returns the shape inside any lists and maps."""
    while shape.type_name in ("list", "map"):
        shape = shape.member if shape.type_name == "list" else shape.value
    return shape


def walk(operation: OperationModel, shape: Shape | None, above: tuple[Place, ...] = ()) -> Iterator[Place]:
    """Yields all members, and descends into those that are built. It enters a recursive structure once."""
    if shape is None or shape.type_name != "structure" or any(shape.name == it.structure.name for it in above):
        return
    for name in shape.members:
        place = Place(operation, (*(it.name for it in above), name), shape)
        yield place
        if DECISIONS.get(place.key) is Decision.BUILT:
            yield from walk(operation, element(place.shape), (*above, place))


def example(shape: Shape) -> Value:
    """Returns a value of the right type. A structure has its required members."""
    match shape.type_name:
        case "structure":
            return {name: example(shape.members[name]) for name in shape.required_members}
        case "list":
            return [example(shape.member)]
        case "map":
            return {"abc": example(shape.value)}
        case "string":
            return shape.enum[0] if shape.enum else "a" * max(3, shape.metadata.get("min", 0))
        case "boolean":
            return True
    return shape.metadata.get("min", 1)


def placed(shape: Shape, path: tuple[str, ...], value: Value, around: Value) -> Value:
    """Returns `around`, or else an example of `shape`, with `value` at `path`."""
    if not path:
        return value
    if shape.type_name == "list":
        return [placed(shape.member, path, value, around and around[0])]
    if shape.type_name == "map":
        return {"abc": placed(shape.value, path, value, None)}
    members = example(shape) if around is None else around
    return members | {path[0]: placed(shape.members.get(path[0]), path[1:], value, members.get(path[0]))}


def form(name: str, value: Value) -> Json:
    """Returns a value as the parameters of the query protocol."""
    if isinstance(value, list):
        value = {f"member.{number}": member for number, member in enumerate(value, 1)}
    if not isinstance(value, dict):
        return {name: value}
    parts = (form(f"{name}.{member}".lstrip("."), inner) for member, inner in value.items())
    return {key: text for part in parts for key, text in part.items()}


class Node:
    """Sends requests that botocore would refuse to send."""

    def __init__(self, url: str, table: str) -> None:
        self.url, self.table = url, table
        # Without this option, each of the thousands of requests waits 40 ms for an acknowledgement.
        self.session = URLLib3Session(socket_options=[(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)])

    def call(self, operation: OperationModel, members: Json) -> str:
        """Returns the body of the answer."""
        service = operation.service_model
        if service.protocol == "query":
            body = urlencode({"Action": operation.name, "Version": service.api_version, **form("", members)})
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
        else:
            body = json.dumps(members)
            headers = {
                "Content-Type": f"application/x-amz-json-{service.metadata['jsonVersion']}",
                "X-Amz-Target": f"{service.metadata['targetPrefix']}.{operation.name}",
            }
        request = AWSRequest("POST", self.url, data=body, headers=headers)
        SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), service.signing_name, REGION).add_auth(request)
        return self.session.send(request.prepare()).text

    def call_with(self, place: Place, value: Value, around: Json) -> str:
        return self.call(place.operation, placed(place.operation.input_shape, place.path, value, around))

    def serves(self, operation: OperationModel) -> bool:
        """Whether the node runs the operation. The page lists those of DynamoDB that it does not run."""
        if operation.service_model.signing_name == "dynamodb":
            return not re.search(rf"(?m)^\| {operation.name} \| (not built|refused|answers|returns|finds)", PAGE)
        return not re.search("InvalidAction|UnknownOperationException", self.call(operation, {}))


@pytest.fixture(scope="module")
def probed(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A node of its own with a global table, because a request that is wrongly accepted may change anything."""
    if request.config.getoption("--endpoint"):
        pytest.skip("the decisions are those of Stator")
    with DevNode(tmp_path_factory.mktemp("node"), data=None) as node:
        client = client_of(node.url, REGION)
        table = create_table(client)
        client.update_table(TableName=table, ReplicaUpdates=[{"Create": {"RegionName": REPLICA_REGION}}])

        def is_active() -> bool:
            described = client.describe_table(TableName=table)["Table"]
            return described["TableStatus"] == described["Replicas"][0]["ReplicaStatus"] == "ACTIVE"

        until("the replica", is_active)
        yield Node(node.url, table)


@pytest.fixture(scope="module", params=SERVICES)
def service(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def places(probed: Node, service: str) -> list[Place]:
    model = botocore.session.get_session().get_service_model(service)
    operations = [model.operation_model(name) for name in model.operation_names]
    return [place for it in operations if probed.serves(it) for place in walk(it, it.input_shape)]


def decided(places: list[Place], decision: Decision) -> list[Place]:
    return [place for place in places if DECISIONS.get(place.key) is decision]


def valid_request(place: Place, table: str) -> Json:
    """Returns a request that passes the checks which the node makes before it looks at `place`."""
    shape = place.operation.input_shape
    new_table = {
        "TableName": "new-table",
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "BillingMode": "PAY_PER_REQUEST",
    }
    arn = f"arn:aws:dynamodb:{REGION}:000000000000:table/{table}"
    target = {"ServiceNamespace": "dynamodb", "ResourceId": f"table/{table}"}
    metric = {"PredefinedMetricType": "DynamoDBReadCapacityUtilization"}
    tracking = {"TargetValue": 70, "PredefinedMetricSpecification": metric}
    by_operation: dict[str, Json] = {
        "CreateTable": new_table,
        "ExportTableToPointInTime": {"TableArn": arn},
        "ImportTable": {"TableCreationParameters": new_table},
        "RestoreTableFromBackup": {"BackupArn": f"{arn}/backup/01489602797149-73d8d5bc"},
        "RestoreTableToPointInTime": {"SourceTableName": table, "UseLatestRestorableTime": True},
        "UpdateTable": {"TableName": table},
        "PutScalingPolicy": {
            **target,
            "ScalableDimension": "dynamodb:table:ReadCapacityUnits",
            "TargetTrackingScalingPolicyConfiguration": tracking,
        },
        "AssumeRoleWithWebIdentity": {"RoleSessionName": "abc"},
    }
    members = by_operation.get(place.operation.name, {})
    if place.path[0] == "ReplicaUpdates":
        action = place.path[1]
        members["ReplicaUpdates"] = [{action: {"RegionName": NEW_REGION if action == "Create" else REPLICA_REGION}}]
    if place.path[0] == "ContextEntries":
        members["ContextEntries"] = [{"ContextKeyName": "aws:username", "ContextKeyValues": ["abc"]}]
    return example(shape) | members


def parses_json(node: Node, place: Place) -> bool:
    """Whether the node refuses a value of the wrong type for the member, and not for an unknown member beside it."""
    wrong: Value = True if place.shape.type_name in ("structure", "list", "map") else {}
    unknown = Place(place.operation, (*place.path[:-1], "Unknown"), place.structure)
    # Only an export checks other members before it has parsed all. The other requests stay invalid, and change nothing.
    around = valid_request(place, node.table) if place.operation.name == "ExportTableToPointInTime" else {}
    refusals = ["SerializationException" in node.call_with(it, wrong, around) for it in (place, unknown)]
    return refusals == [True, False]


def parses_form(node: Node, place: Place) -> bool:
    """Whether the node names the member when it is empty or too long. A form has no types."""
    if element(place.shape).type_name == "structure":
        return True  # The walk visits its members.
    around = valid_request(place, node.table)
    is_named = re.compile(rf"(at (&apos;|')|value for ){place.name}\b", re.IGNORECASE).search
    values = [[text] if place.shape.type_name == "list" else text for text in ("", "a" * 5000)]
    return any(is_named(node.call_with(place, value, around)) for value in values)


def test_every_member_has_a_decision(service: str, places: list[Place]) -> None:
    assert [str(place) for place in places if place.key not in DECISIONS] == [], "decide on these in members.txt"
    unvisited = {key for key in DECISIONS if key[0] == service} - {place.key for place in places}
    assert unvisited == set(), "no served operation has these members of members.txt"


def test_the_node_parses_every_built_member(probed: Node, places: list[Place]) -> None:
    parses = parses_form if places[0].operation.service_model.protocol == "query" else parses_json
    assert [str(place) for place in decided(places, Decision.BUILT) if not parses(probed, place)] == []


def test_the_node_names_every_refused_member(probed: Node, places: list[Place]) -> None:
    for place in decided(places, Decision.REFUSED):
        value = example(place.shape)
        if value == [{}] and place.operation.service_model.protocol == "query":
            # A form cannot express an empty structure.
            value = [{name: example(shape) for name, shape in place.shape.member.members.items()}]
        answer = probed.call_with(place, value, valid_request(place, probed.table))
        assert re.search(rf"{place.name}.* is not supported|not support (the parameter )?{place.name}", answer), place


@pytest.mark.parametrize("decision", HEADINGS)
def test_the_page_lists_every_member_that_is_not_built(decision: Decision) -> None:
    section = PAGE.split(f"\n## {HEADINGS[decision]}\n")[1].split("\n## ")[0]
    names = {name for (_, _, name), made in DECISIONS.items() if made is decision}
    assert {name for name in names if f"`{name}`" not in section} == set()
