"""`stator access explain` on policy files. No test here has a cluster."""

import json
import pathlib
import re
import shlex
import urllib.parse
from collections.abc import Callable
from typing import Any

import pytest
from cli_support import Stator, rows
from conftest import ROOT

pytestmark = pytest.mark.extended

Explain = Callable[..., Any]
ROLE = "arn:aws:iam::000000000000:role/shop"
TABLE = "arn:aws:dynamodb:us-east-1:000000000000:table/orders"


def policy(**elements: object) -> str:
    statement = {"Effect": "Allow", "Action": "dynamodb:*", "Resource": TABLE, **elements}
    return json.dumps({"Version": "2012-10-17", "Statement": [{k: v for k, v in statement.items() if v}]}, indent=2)


OWN = policy(Sid="Own", Condition={"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": "${aws:PrincipalTag/t}"}})


@pytest.fixture
def explain(tmp_path: pathlib.Path) -> Explain:
    """Each further keyword is a layer with the content of its file."""

    def run(*flags: str, code: int = 0, action: str = "dynamodb:GetItem", on: str = TABLE, **files: str | bytes) -> Any:
        for layer, content in files.items():
            (tmp_path / f"{layer}.json").write_bytes(content.encode() if isinstance(content, str) else content)
            flags += (f"--{layer}-policy={layer}.json",)
        request = ["--principal", ROLE, "--action", action, "--resource", on]
        return Stator()("access", "explain", *request, *flags, code=code, cwd=tmp_path)

    return run


def test_the_deciding_statement_is_named(explain: Explain, tmp_path: pathlib.Path) -> None:
    keys = ["--context-key=dynamodb:LeadingKeys=a=,b", "--context-key=aws:PrincipalTag/t=a=,b"]
    assert explain(*keys, identity=OWN).out.startswith("Allowed by statement 1 (Own) of identity.json\n")
    (tmp_path / "first.json").write_text(policy())
    report = json.loads(explain("--identity-policy=first.json", "-ojson", identity=policy(Effect="Deny"), code=3).out)
    assert (report["decision"], report["summary"]) == ("explicitDeny", "Denied by statement 1 of identity.json")
    assert report["decidedBy"] == report["statements"][1]
    assert report["decidedBy"]["file"] == "identity.json"


def test_an_implicit_deny_names_layers_conditions_and_missing_keys(explain: Explain) -> None:
    unused = {"Bool": {"aws:SecureTransport": True}}
    files = {
        "identity": OWN,
        "resource": policy(Principal={"AWS": "000000000000"}),
        "boundary": policy(Action="dynamodb:Scan", Condition=unused),
        "session": policy(Resource=TABLE + "${aws:userid}", Condition=unused),
    }
    keys = ["--context-key=dynamodb:LeadingKeys=a", "--context-key=dynamodb:LeadingKeys=b"]
    text = explain(*keys, code=3, **files).out
    assert text.startswith("Denied: no identity-based policy and no permissions boundary and no session policy")
    assert ["boundary", "boundary.json", "1", "Allow", "the action does not match"] in rows(text)
    assert 'ForAllValues:StringEquals ["${aws:PrincipalTag/t}"]: the request has ["a", "b"]' in text
    assert ["aws:PrincipalTag/t"] in rows(text)
    report = json.loads(explain(*keys, "-ojson", code=3, **files).out)
    assert (report["decision"], report["decidedBy"]) == ("implicitDeny", None)
    assert report["layersWithoutAllow"] == ["identity", "boundary", "session"]
    assert report["missingContextKeys"] == ["aws:PrincipalTag/t", "aws:userid"]
    assert [s["outcome"] for s in report["statements"]] == [
        "conditionsFail",
        "delegates",
        "otherAction",
        "otherResource",
    ]
    assert report["statements"][0]["failedConditions"][0]["requestValues"] == ["a", "b"]


def test_the_time_defaults_to_now(explain: Explain) -> None:
    recent = policy(Condition={"DateGreaterThan": {"aws:CurrentTime": "2020-01-01"}})
    explain(identity=recent)
    explain("--context-key=aws:CurrentTime=2019-01-01T00:00:00Z", identity=recent, code=3)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be"])
def test_files_work_as_editors_save_them(explain: Explain, encoding: str) -> None:
    explain(identity=policy().replace("\n", "\r\n").encode(encoding))


def test_the_output_of_the_aws_cli_works(explain: Explain) -> None:
    document = json.loads(policy(Sid="Long" * 600))
    version = json.dumps({"PolicyVersion": {"Document": document, "VersionId": "v1"}})
    explain(identity=version, boundary=version, session=version)
    explain(identity=json.dumps({"RoleName": "shop", "PolicyDocument": document}))
    shared = policy(Principal={"AWS": ROLE})
    explain(resource=json.dumps({"Policy": shared, "RevisionId": "1"}))
    explain(resource=json.dumps(shared))
    trust = json.loads(policy(Principal={"AWS": ROLE}, Action="sts:AssumeRole", Resource=None))
    explain(trust=json.dumps({"Role": {"AssumeRolePolicyDocument": trust}}), action="sts:AssumeRole", on=ROLE)


def test_a_bad_file_is_named_with_the_cause(explain: Explain) -> None:
    for content, cause in [
        ("", "not JSON"),
        (policy().replace('"', "“"), "quot"),
        (policy().encode("utf-32"), "UTF-32"),
        (policy(Sid="A", Principal="*"), "statement 1 (A): only resource and trust policies"),
        (OWN.replace("LeadingKeys", "LeadingKey"), "dynamodb:LeadingKey is misspelled"),
        ('{"PolicyDocument": ' + policy().replace("Action", "Effect") + "}", '"Effect" appears twice'),
        (f'{{"Policy": {policy()}, "Policy": {policy()}}}', '"Policy" appears twice'),
        (f'{{"Policy": {policy()}, "Statement": []}}', 'unknown element "Policy"'),
        (json.dumps({"Policy": {"DefaultVersionId": "v1"}}), "get-policy-version"),
        (json.dumps({"PolicyVersion": {"Document": urllib.parse.quote(policy())}}), "percent-encoded"),
    ]:
        done = explain(identity=content, code=1)
        assert done.err.startswith("error: identity.json: ") and cause in done.err and not done.out
    assert "absent.json: cannot be read" in explain("--identity-policy=absent.json", code=1).err


def test_mistakes_in_flags_are_named(explain: Explain) -> None:
    assert "--principal" in Stator("access", "explain")("--action=a:b", "--resource=*", "--trust-policy=a", code=2).err
    assert "such as dynamodb:GetItem" in explain(identity=OWN, action="GetItem", code=2).err
    assert "nor an ARN" in explain(identity=OWN, on="orders", code=2).err
    assert "not an IP address" in explain("--context-key=aws:SourceIp=home", identity=OWN, code=2).err
    assert "only one value" in explain(*["--context-key=aws:userid=a"] * 2, identity=OWN, code=2).err
    assert "is unknown" in explain("--context-key=dynamodb:LeadingKey=a", identity=OWN).err
    assert "--context-key" in explain("--context=dynamodb:LeadingKeys=a", identity=OWN).err


def test_a_policy_cannot_command_the_terminal(explain: Explain) -> None:
    assert r"1 (\u001b[2J\n) of" in explain(resource=policy(Sid="\x1b[2J\n", Principal="*")).out


def test_the_manuals_example_runs(tmp_path: pathlib.Path) -> None:
    page = (ROOT / "docs/reference/command-line.md").read_text().replace("\\\n", "")
    (tmp_path / "app.json").write_text(policy())
    Stator()(*shlex.split(re.findall(r"^stator (access explain .*)", page, re.MULTILINE)[0]), cwd=tmp_path)
