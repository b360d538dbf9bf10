"""`stator tables`, `get`, `put`, `query`, `scan`, `import`, `export`, `recover` and `plan`."""

import fcntl
import gzip
import json
import os
import pty
import re
import struct
import termios

import pytest
from cli_support import DEADLINE_SECONDS, Stator, dev_node, eventually, rows
from conftest import ROOT, conformance
from harness import free_ports

DIGITS = "12345678901234567890123456789012345678"


@pytest.fixture(scope="module")
def api(node):
    return conformance.make_client(node)


@pytest.fixture(scope="module")
def stator(node):
    return Stator("--endpoint", node)


@pytest.fixture
def table(api):
    """Its keys are the string `pk` and the number `sk`. The index `byTag` has the binary key `tag`."""
    index = {
        "IndexName": "byTag",
        "KeySchema": [{"AttributeName": "tag", "KeyType": "HASH"}, {"AttributeName": "pk", "KeyType": "RANGE"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    tag = {"AttributeName": "tag", "AttributeType": "B"}
    name = conformance.create_table(api, "S", "N", [tag], GlobalSecondaryIndexes=[index])
    yield name
    api.delete_table(TableName=name)


def stored(api, table):
    return api.scan(TableName=table, ConsistentRead=True)["Items"]


def on_terminal(stator, *arguments, columns=80):
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    shown = b""
    with stator.started(*arguments, stdout=theirs), open(ours, "rb", buffering=0) as screen:
        os.close(theirs)
        try:
            while data := screen.read(65536):
                shown += data
        except OSError:  # the program has closed its end
            pass
    return shown.decode().replace("\r\n", "\n")


def test_typed_words_become_an_item_and_come_back(stator, api, table):
    stator("put", table, "pk=007", f"sk=-{DIGITS}", "zip=01234", "tag=AQI=", 'more:={"a": [1.5, null]}')
    more = {"M": {"a": {"L": [{"N": "1.5"}, {"NULL": True}]}}}
    item = {"pk": {"S": "007"}, "sk": {"N": f"-{DIGITS}"}, "zip": {"S": "01234"}, "tag": {"B": b"\1\2"}, "more": more}
    assert stored(api, table) == [item]
    assert rows(stator("get", table, "007", f"-{DIGITS}").out) == [
        ["ATTRIBUTE", "TYPE", "VALUE"],
        ["pk", "S", "007"],
        ["sk", "N", f"-{DIGITS}"],
        ["more", "M", '{"a":[1.5,null]}'],
        ["tag", "B", "AQI="],
        ["zip", "S", "01234"],
    ]
    plain = f'{{"pk": "007", "sk": -{DIGITS}}}'
    typed = json.dumps({"pk": item["pk"], "sk": item["sk"]})
    for key in [[f"sk=-{DIGITS}", "pk=007"], [plain], [typed]]:
        assert stator.json("get", table, *key)["sk"] == -int(DIGITS)
    for output in ["json", "dynamodb-json"]:
        printed = stator("get", table, "--file", "-", "-o", output, given=plain.encode()).stdout
        api.delete_item(TableName=table, Key=json.loads(typed))
        stator("put", table, given=printed)
        assert stored(api, table) == [item]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "cp1252"])
def test_a_file_is_read_in_every_usual_encoding(stator, api, table, tmp_path, encoding):
    file = tmp_path / "order.txt"
    file.write_bytes('{\r\n  "pk": "Müller €",\r\n  "sk": 1\r\n}\r\n\r\n'.encode(encoding))
    if encoding == "cp1252":
        assert "--windows-1252" in stator("put", table, "--file", file, code=1).err
    stator("put", table, "--file", file, *["--windows-1252"] * (encoding == "cp1252"))
    assert stored(api, table) == [{"pk": {"S": "Müller €"}, "sk": {"N": "1"}}]


def test_nothing_is_written_if_one_item_is_wrong(stator, api, table):
    said = stator("put", table, given=b'{"pk": "a", "sk": 1}\n{"pk": "b"}\n', code=1).err
    assert "standard input:2: Missing the key sk" in said
    many = "".join(f'{{"pk": "a", "sk": {number}}}\n' for number in range(1001))
    assert "import" in stator("put", table, given=many.encode(), code=1).err
    assert stored(api, table) == []


def test_the_exit_code_tells_no_from_failure(stator, api, table):
    assert stator("get", table, "a", "1", code=3).out == ""
    stator("put", table, "pk=a", "sk=1", "v=first", "--if-absent")
    stator("put", table, "pk=a", "sk=1", "v=second", "--if-absent", code=3)
    assert stored(api, table)[0]["v"] == {"S": "first"}
    assert "a value for sk is missing; the key is pk (S), sk (N)" in stator("get", table, "a", code=1).err
    assert "sk is a number" in stator("get", table, "a", "one", code=1).err
    assert 'there is no table "missing"; the tables are' in stator("get", "missing", "a", code=1).err
    assert "it has byTag" in stator("query", table, "a", "--index", "other", code=1).err
    stator("get", code=2)


def test_an_endpoint_that_does_not_answer_is_named_with_the_next_step():
    (port,) = free_ports(1)
    said = Stator("--endpoint", f"http://127.0.0.1:{port}")("tables", code=1).err
    assert f"error: http://127.0.0.1:{port} does not answer" in said
    assert "hint: name a running node" in said


def test_a_query_takes_ranges_indexes_and_limits(stator, api, table):
    for number in range(-2, 4):
        api.put_item(TableName=table, Item={"pk": {"S": "a"}, "sk": {"N": str(number)}})
    for name in ["ba", "bb", "c"]:
        api.put_item(TableName=table, Item={"pk": {"S": name}, "sk": {"N": "0"}, "tag": {"B": b"\1"}})

    def found(*arguments):
        return [item["sk"] for item in stator.lines("query", table, "a", *arguments)]

    assert found() == [-2, -1, 0, 1, 2, 3]
    assert found("1") == [1]
    for key in ['{"pk": "a"}', '{"pk": {"S": "a"}}']:
        assert len(stator.lines("query", table, key)) == 6
    assert found("--from", "-1", "--to", "1") == [-1, 0, 1]
    assert found("--to", "2", "--descending", "--limit", "2") == [2, 1]
    by_tag = ["query", table, "AQ==", "--index", "byTag", "--begins-with", "b"]
    eventually(lambda: [item["pk"] for item in stator.lines(*by_tag)] == ["ba", "bb"])
    assert "there are more" in stator("query", table, "a", "--limit", "5").err
    assert stator("query", table, "a", "--limit", "6").err == "6 items\n"
    assert len(stator.lines("scan", table)) == 9


def test_json_has_all_pages_and_a_closed_pipe_is_no_error(stator, api, table):
    for number in range(5):
        api.put_item(TableName=table, Item={"pk": {"S": "a"}, "sk": {"N": str(number)}, "v": {"S": "x" * 390_000}})
    assert [item["sk"] for item in stator.lines("query", table, "a")] == [0, 1, 2, 3, 4]
    for command in [
        ["query", table, "a", "-o", "json"],
        ["export", "-t", table],
        ["export", "-t", table, "--format", "csv"],
    ]:
        with stator.started(*command) as process:
            process.stdout.read(1)
            process.stdout.close()
            assert (process.wait(DEADLINE_SECONDS), process.stderr.read()) == (0, "")


def test_a_terminal_gets_what_fits_and_no_commands(stator, api, table):
    hostile = "\x1b]0;title\x07\x9b2J\u202e\r"
    item = {"pk": {"S": "a"}, "sk": {"N": DIGITS}, "long": {"S": "x" * 500}, "z" + hostile: {"S": hostile}}
    api.put_item(TableName=table, Item=item)
    assert rows(on_terminal(stator, "scan", table, columns=90)) == [["pk", "sk", "long"], ["a", DIGITS, "x" * 39 + "…"]]
    for command in [["scan", table], ["get", table, "a", DIGITS], ["export", "--table", table, "--format", "csv"]]:
        shown = on_terminal(stator, *command, columns=300)
        assert r"\u001b]0;title\u0007" in shown
        assert not set(shown) & set("\x1b\x07\x9b\u202e\r")
    assert json.loads(on_terminal(stator, "scan", table, "-o", "json"))["z" + hostile] == hostile


def test_tables_are_listed_and_described(stator, api, table):
    assert [table, "ACTIVE", "pk (S), sk (N)", "1", "0", "0 B", "on demand"] in rows(stator("tables").out)
    api.update_time_to_live(TableName=table, TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"})
    details = rows(stator("tables", table).out)
    assert ["Time to live:", "until"] in details
    assert ["byTag", "global", "ACTIVE", "tag (B), pk (S)", "ALL", "0"] in details
    assert table in [described["TableName"] for described in stator.json("tables")]


def test_a_table_goes_into_a_file_and_back(stator, api, table, tmp_path):
    (tmp_path / "in.csv").write_text(f"pk;sk;note\na;{DIGITS};één\nb;none;\n", encoding="utf-8-sig")
    said = stator("import", tmp_path / "in.csv", "--table", table, code=1).err
    assert "in.csv:3:" in said and "1 row written, 1 row left out" in said
    item = {"pk": {"S": "a"}, "sk": {"N": DIGITS}, "note": {"S": "één"}}
    file = tmp_path / "out.json.gz"
    stator("export", "-t", table, "-o", file)
    assert json.loads(gzip.decompress(file.read_bytes())) == {"Item": item}
    assert "--force" in stator("export", "-t", table, "-o", file, code=1).err
    api.delete_item(TableName=table, Key={"pk": item["pk"], "sk": item["sk"]})
    stator("import", file, "-t", table)
    assert stored(api, table) == [item]


def test_no_file_is_lost_or_other_than_its_name_says(stator, table, tmp_path):
    file, link = tmp_path / "keep.csv", tmp_path / "link.csv"
    file.write_text("pk,sk\na,1\n")
    link.symlink_to(file)
    for rejects in [file, link]:
        assert "would overwrite" in stator("import", file, "-t", table, "--rejects", rejects, code=1).err
    with file.open() as given:
        stator("import", "-", "--format=csv", "-t", table, "--rejects", file, given=None, stdin=given, code=1)
    assert file.read_text() == "pk,sk\na,1\n"
    for command in [["export", "-t", table], ["report"]]:
        assert ".gz" in stator(*command, "-o", tmp_path / "items.json.zst", code=1).err
    assert sorted(tmp_path.iterdir()) == [file, link]
    (tmp_path / "empty.json").touch()
    assert "empty.json has no items" in stator("import", tmp_path / "empty.json", "-t", table).err


def test_the_variables_of_aws_name_the_endpoint(node):
    Stator(AWS_ENDPOINT_URL=node)("tables")
    Stator(AWS_ENDPOINT_URL=node, AWS_ENDPOINT_URL_DYNAMODB="")("tables")
    Stator(AWS_ENDPOINT_URL="wrong", AWS_ENDPOINT_URL_DYNAMODB=node)("tables")
    Stator(AWS_ENDPOINT_URL="wrong", AWS_ENDPOINT_URL_DYNAMODB="wrong")("tables", "--endpoint", node)


def test_the_tables_of_a_lost_cluster_are_recovered(tmp_path):
    (tmp_path / "store").mkdir()
    store, item = (tmp_path / "store").as_uri(), {"pk": {"S": "a"}}
    with dev_node(tmp_path / "lost", f"--backup-store={store}") as url:
        api = conformance.make_client(url)
        table = conformance.create_table(api)
        api.put_item(TableName=table, Item=item)
        api.create_backup(TableName=table, BackupName="last")
        eventually(lambda: api.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE")
        location = f"{store}/{Stator('--endpoint', url).json('status', code=None)['cluster']['clusterId']}"
    with dev_node(tmp_path / "new", f"--backup-store={store}") as url:
        stator, api = Stator("--endpoint", url), conformance.make_client(url)
        assert rows(stator("recover", location, "--list").out)[0][:2] == [table, "no point-in-time recovery"]
        assert rows(stator("recover", location).out)[0][:2] == [table, "from its newest backup"]
        eventually(lambda: api.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE")
        assert stored(api, table) == [item]


def test_a_plan_has_the_units_that_a_node_charges(stator, api, table):
    flags = ["plan", "--item-size", "2.5KB", "--writes", "10", "--reads", "600/min"]
    printed = rows(Stator()(*flags).out)
    assert ["writes", "30 WCU"] in printed
    assert ["strongly consistent reads", "10 RCU"] in printed
    assert ["eventually consistent reads", "5 RCU"] in printed
    assert ["Assumptions"] in printed
    item = {"pk": {"S": "a"}, "sk": {"N": "1"}, "v": {"S": "x" * 2550}}
    charged = api.put_item(TableName=table, Item=item, ReturnConsumedCapacity="TOTAL")["ConsumedCapacity"]
    assert Stator().json(*flags)["capacityUnits"]["write"] == 10 * charged["CapacityUnits"]
    assert "comma" in Stator()("plan", "--item-size", "2,5KB", code=2).err


def test_a_plan_promises_no_more_than_the_benchmarks_show():
    """Runs differ, so the figures of the plan may be up to a quarter higher than the last one."""
    page = (ROOT / "docs/internals/benchmarks.md").read_text()
    three_nodes = page.split("\n## Three nodes\n")[1].split("\n## One node\n")[0]
    measured = Stator().json("plan", "--item-size", "1KB")["measured"]
    for name, row in [
        ("writes", "PutItem"),
        ("eventualReads", "GetItem without the cache"),
        ("strongReads", "GetItem strongly consistent"),
    ]:
        rate = int(re.search(rf"^\| {row} \| 32 \| (\d+)", three_nodes, re.MULTILINE)[1])
        assert measured[name] <= 1.25 * rate, f"update MEASURED in cli/stator/src/plan/estimate.rs: {row}"
