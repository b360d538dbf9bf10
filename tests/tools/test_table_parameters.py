"""`stator` and the console can choose each parameter of CreateTable, or the manual says that they leave it out."""

import json
import re
import shlex
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import botocore.session
import pytest
from cli_support import Stator
from conftest import ROOT, conformance

pytestmark = pytest.mark.extended

Json = dict[str, Any]

SHARED_FLAGS = shlex.split("""
    id at:N --index by-day=hash=tenant,hash=region,day,n:N,include=total --local-index by-due=due,include=total
    --stream keys-only --table-class infrequent-access --deletion-protection on --tag team=shop
""")
ON_DEMAND_FLAGS = shlex.split("--max-units 10,20 --vector-index by-text=text,3,hash=tenant,include=total")
# Prints the request of "Create similar" for the description on its input.
CONSOLE = """
import { readFileSync } from "node:fs";
import { tableFromDescription } from "./core/table.js";
import { createTableInput } from "./core/table-calls.js";
const table = tableFromDescription(JSON.parse(readFileSync(0)), { tags: [{ Key: "team", Value: "shop" }] });
console.log(JSON.stringify(createTableInput(table)));
"""


def leaves_of_shape(shape: Any, path: str = "") -> Iterator[str]:
    if shape.type_name == "structure":
        for name, member in shape.members.items():
            yield from leaves_of_shape(member, f"{path}.{name}".lstrip("."))
    elif shape.type_name == "list":
        yield from leaves_of_shape(shape.member, path)
    else:
        yield path


def leaves_of(value: object, path: str = "") -> Iterator[str]:
    if isinstance(value, dict):
        for name, member in value.items():
            yield from leaves_of(member, f"{path}.{name}".lstrip("."))
    elif isinstance(value, list):
        for member in value:
            yield from leaves_of(member, path)
    elif value is not None:
        yield path


def request_of_stator(*flags: str) -> Json:
    """Returns the request that `create-table` sends to a server, which refuses it."""
    requests: list[Json] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            requests.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_error(400)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        Stator(f"--endpoint=http://127.0.0.1:{server.server_port}")("create-table", "orders", *flags, code=1)
        server.shutdown()
    return requests[0]


def request_of_console(description: Json) -> Json:
    command = ["node", "--input-type=module", "--eval", CONSOLE]
    folder = ROOT / "libs/console/assets/js"
    done = subprocess.run(
        command, input=json.dumps(description), cwd=folder, capture_output=True, text=True, check=True
    )
    return dict(json.loads(done.stdout))


def fullest_description(request: Json) -> Json:
    """Returns the description of a table that `request` has created, with all that only other clients can set."""
    limits = {
        "OnDemandThroughput": {"MaxReadRequestUnits": 10, "MaxWriteRequestUnits": 20},
        "WarmThroughput": {"ReadUnitsPerSecond": 20_000, "WriteUnitsPerSecond": 20_000},
    }
    return {
        **{name: value for name, value in request.items() if value is not None},
        **limits,
        "GlobalSecondaryIndexes": [index | limits for index in request["GlobalSecondaryIndexes"]],
        "BillingModeSummary": {"BillingMode": request["BillingMode"]},
        "TableClassSummary": {"TableClass": request["TableClass"]},
        "SSEDescription": {"KMSMasterKeyArn": "arn:aws:kms:us-east-1:000000000000:key/own"},
    }


def test_the_manual_names_exactly_the_parameters_that_a_program_leaves_out() -> None:
    model = botocore.session.get_session().get_service_model("dynamodb").operation_model("CreateTable")
    page = (ROOT / "docs/reference/table-settings.md").read_text()
    rows = [line.split(" | ") for line in page.splitlines() if line.startswith("| `")]
    cells = {name: row[1:] for row in rows for name in re.findall("`(.+?)`", row[0])}
    modes = (ON_DEMAND_FLAGS, ["--capacity=5,5"])
    of_stator = [request_of_stator(*SHARED_FLAGS, *mode, "--encryption=own") for mode in modes]
    of_console = [request_of_console(fullest_description(request)) for request in of_stator]
    for leaf in leaves_of_shape(model.input_shape):
        row = max((name for name in cells if f"{leaf}.".startswith(f"{name}.")), key=len)
        for cell, requests in zip(cells[row], (of_stator, of_console), strict=True):
            assert (leaf in set(leaves_of(requests))) != cell.startswith("left out"), (leaf, cell)


def test_stator_sets_and_changes_what_its_flags_say(node: str) -> None:
    stator, client, name = Stator(f"--endpoint={node}"), conformance.make_client(node), "all-settings"
    stator("create-table", name, *SHARED_FLAGS, *ON_DEMAND_FLAGS, "--encryption=managed")
    table = stator.json("tables", name)
    [index] = table["GlobalSecondaryIndexes"]
    keys = [(key["AttributeName"], key["KeyType"]) for key in index["KeySchema"]]
    assert keys == [("tenant", "HASH"), ("region", "HASH"), ("day", "RANGE"), ("n", "RANGE")]
    assert index["Projection"] == {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["total"]}
    assert table["SSEDescription"]["SSEType"] == "KMS"
    assert "at most 10 RCU, at most 20 WCU" in stator("tables", name).out

    changes = "--encryption master --table-class standard --max-units off --tag tier=a=b --deletion-protection off"
    stator("update-table", name, *changes.split())
    shown = stator("tables", name).out
    assert re.search(r"on demand\n.*STANDARD\n.*the master key", shown, re.DOTALL), shown
    tags = client.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"]
    assert {tag["Key"]: tag["Value"] for tag in tags} == {"team": "shop", "tier": "a=b"}
    for index, remedy in [("a,keys-only", "projection=keys-only"), ("a,include=b,c", "the keys first")]:
        assert remedy in stator("update-table", name, f"--index=by-a={index}", code=2).err
    stator("delete-table", name, "--yes")
