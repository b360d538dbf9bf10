"""Tags, limits, endpoints, continuous backups, contributor insights, resource policies."""

import json
import re

import pytest
from conftest import create_table

NO_SUCH_NAME = "no-such-table"
WRONG = "One or more parameter values were invalid: "
CALLER = {"AWS": "111122223333"}
STATEMENT = {"Effect": "Allow", "Principal": CALLER, "Action": "dynamodb:*", "Resource": "*"}


@pytest.fixture(scope="module")
def table(client):
    name = create_table(client)
    yield client.describe_table(TableName=name)["Table"]
    client.delete_table(TableName=name)


@pytest.fixture
def missing_arn(table):
    return table["TableArn"].replace(table["TableName"], NO_SUCH_NAME)


def tags_of(client, arn):
    return {tag["Key"]: tag["Value"] for tag in client.list_tags_of_resource(ResourceArn=arn)["Tags"]}


def test_tags_come_and_go(client, table):
    arn = table["TableArn"]
    client.tag_resource(ResourceArn=arn, Tags=[{"Key": "a", "Value": "1"}, {"Key": "b", "Value": ""}])
    client.tag_resource(ResourceArn=arn, Tags=[{"Key": "a", "Value": "2"}])
    assert tags_of(client, arn) == {"a": "2", "b": ""}
    client.untag_resource(ResourceArn=arn, TagKeys=["a", "never-there"])
    assert tags_of(client, arn) == {"b": ""}
    client.untag_resource(ResourceArn=arn, TagKeys=["b"])
    assert tags_of(client, arn) == {}


def test_a_stream_has_tags_of_its_own(client, refused):
    name = create_table(
        client,
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        Tags=[{"Key": "of", "Value": "table"}],
    )
    described = client.describe_table(TableName=name)["Table"]
    table, stream = described["TableArn"], described["LatestStreamArn"]
    assert tags_of(client, stream) == {}
    client.tag_resource(ResourceArn=stream, Tags=[{"Key": "of", "Value": "stream"}, {"Key": "b", "Value": ""}])
    client.untag_resource(ResourceArn=stream, TagKeys=["b"])
    assert (tags_of(client, stream), tags_of(client, table)) == ({"of": "stream"}, {"of": "table"})
    missing = f"{table}/stream/2000-01-01T00:00:00.000"
    for call, more in (
        (client.tag_resource, {"Tags": [{"Key": "a", "Value": "b"}]}),
        (client.untag_resource, {"TagKeys": ["a"]}),
        (client.list_tags_of_resource, {}),
    ):
        answer = refused(call, ResourceArn=missing, **more)
        assert answer.code == "ResourceNotFoundException"
        assert answer.message.endswith(f": {missing} not found")
    client.delete_table(TableName=name)


def test_at_most_fifty_tags(client, refused):
    name = create_table(client)
    arn = client.describe_table(TableName=name)["Table"]["TableArn"]
    client.tag_resource(ResourceArn=arn, Tags=[{"Key": f"k{n}", "Value": "v"} for n in range(50)])
    answer = refused(client.tag_resource, ResourceArn=arn, Tags=[{"Key": "one-more", "Value": "v"}])
    assert answer.code == "ValidationException"
    assert len(tags_of(client, arn)) == 50
    client.delete_table(TableName=name)


def test_refused_tags(client, invalid, refused, table, missing_arn):
    arn = table["TableArn"]
    tags = [{"Key": "a", "Value": "b"}]
    invalid("Atleast one Tag needs to be provided as Input.", client.tag_resource, ResourceArn=arn, Tags=[])
    invalid("Atleast one Tag Key needs to be provided as Input.", client.untag_resource, ResourceArn=arn, TagKeys=[])
    invalid(
        WRONG + "ARNs must start with 'arn:': not-an-arn",
        client.tag_resource,
        ResourceArn="not-an-arn",
        Tags=tags,
    )
    empty = [{"Key": "", "Value": "v"}]
    invalid("The Tag Key provided is invalid, Key: ", client.tag_resource, ResourceArn=arn, Tags=empty)
    invalid("The Tag Value provided is invalid, Value: null", client.tag_resource, ResourceArn=arn, Tags=[{"Key": "a"}])
    invalid("The Tag Key provided is invalid, Key: ", client.untag_resource, ResourceArn=arn, TagKeys=[""])
    invalid(
        "Duplicate Tag Keys provided as input: Duplicate Tag Key found a",
        client.tag_resource,
        ResourceArn=arn,
        Tags=tags + tags,
    )
    reserved = "Tag Key cannot be prefixed with aws:, Key: AWS:a"
    invalid(reserved, client.tag_resource, ResourceArn=arn, Tags=[{"Key": "AWS:a", "Value": "b"}])
    invalid(reserved, client.untag_resource, ResourceArn=arn, TagKeys=["AWS:a"])
    client.tag_resource(ResourceArn=arn, Tags=[{"Key": "\u8868 a", "Value": "a+b-c=d.e_f:g/h@i"}])
    client.untag_resource(ResourceArn=arn, TagKeys=["\u8868 a"])
    for text in ("a,b", "100%", "a*b", "<a>", "a#"):
        key = {"Key": text, "Value": "b"}
        invalid(f"The Tag Key provided is invalid, Key: {text}", client.tag_resource, ResourceArn=arn, Tags=[key])
        value = {"Key": "b", "Value": text}
        invalid(f"The Tag Value provided is invalid, Value: {text}", client.tag_resource, ResourceArn=arn, Tags=[value])
    invalid(
        "Number of Tags exceed the current limit for the provided ResourceArn",
        client.untag_resource,
        ResourceArn=arn,
        TagKeys=[f"k{number}" for number in range(51)],
    )
    for call, more in ((client.tag_resource, {"Tags": tags}), (client.untag_resource, {"TagKeys": ["a"]})):
        assert refused(call, ResourceArn=missing_arn, **more).code == "ResourceNotFoundException"
    assert refused(client.list_tags_of_resource, ResourceArn=missing_arn).code == "ResourceNotFoundException"


def test_limits(client):
    limits = client.describe_limits()
    assert limits["AccountMaxReadCapacityUnits"] == 80000
    assert limits["AccountMaxWriteCapacityUnits"] == 80000
    assert limits["TableMaxReadCapacityUnits"] == 40000
    assert limits["TableMaxWriteCapacityUnits"] == 40000


def test_endpoints(client):
    (endpoint,) = client.describe_endpoints()["Endpoints"]
    assert endpoint["Address"]
    assert endpoint["CachePeriodInMinutes"] == 1440


def test_contributor_insights(client, refused, table):
    name = table["TableName"]
    assert client.describe_contributor_insights(TableName=name)["ContributorInsightsStatus"] == "DISABLED"
    change = lambda action, **mode: client.update_contributor_insights(
        TableName=name, ContributorInsightsAction=action, **mode
    )["ContributorInsightsStatus"]
    assert change("DISABLE") == "DISABLED"
    assert change("ENABLE") in ("ENABLING", "ENABLED")
    # The same again is no change; another mode is, and so is none after it.
    assert change("ENABLE") == "ENABLED"
    assert change("ENABLE", ContributorInsightsMode="THROTTLED_KEYS") == "ENABLING"
    assert change("ENABLE") == "ENABLING"
    described = client.describe_contributor_insights(TableName=name)
    assert described["ContributorInsightsMode"] == "ACCESSED_AND_THROTTLED_KEYS"
    assert described["ContributorInsightsStatus"] == "ENABLED"
    assert "LastUpdateDateTime" in described
    listed = client.list_contributor_insights(TableName=name)["ContributorInsightsSummaries"]
    assert [(entry["TableName"], entry["ContributorInsightsStatus"]) for entry in listed] == [(name, "ENABLED")]
    client.update_contributor_insights(TableName=name, ContributorInsightsAction="DISABLE")
    assert client.list_contributor_insights(TableName=name)["ContributorInsightsSummaries"] == []
    assert client.describe_contributor_insights(TableName=name)["ContributorInsightsStatus"] == "DISABLED"
    answer = refused(client.describe_contributor_insights, TableName=name, IndexName="no-such-index")
    assert answer.message == f"Requested resource not found: Index: no-such-index not found for table: {name}"
    answer = refused(client.update_contributor_insights, TableName=name, ContributorInsightsAction="ON")
    assert answer.message == (
        "1 validation error detected: Value 'ON' at 'contributorInsightsAction' failed to satisfy constraint: "
        "Member must satisfy enum value set: [ENABLE, DISABLE]"
    )


def test_resource_policies(client, invalid, refused, table, missing_arn):
    arn = table["TableArn"]
    policy = json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]})
    assert refused(client.get_resource_policy, ResourceArn=arn).code == "PolicyNotFoundException"
    revision = client.put_resource_policy(ResourceArn=arn, Policy=policy)["RevisionId"]
    held = client.get_resource_policy(ResourceArn=arn)
    assert (held["Policy"], held["RevisionId"]) == (policy, revision)
    other = {"ResourceArn": arn, "Policy": policy, "ExpectedRevisionId": "123"}
    begin = (
        "Resource-based policy not found for the provided ResourceArn: Requested update for policy with revision id "
        "123, but "
    )
    name = table["TableName"]
    answer = refused(client.put_resource_policy, **other)
    told = f"{begin}the policy associated to target table {name} has revision id {revision}."
    assert (answer.code, answer.message) == ("PolicyNotFoundException", told)
    answer = refused(client.delete_resource_policy, ResourceArn=arn, ExpectedRevisionId="123")
    assert (answer.code, answer.message) == ("PolicyNotFoundException", told)
    answer = refused(client.put_resource_policy, **other | {"ExpectedRevisionId": "NO_POLICY"})
    assert answer.message.endswith(f"present for table {name}, but a policy exists with revision id {revision}.")
    assert client.delete_resource_policy(ResourceArn=arn)["RevisionId"] == revision
    answer = refused(client.put_resource_policy, **other)
    told = f"{begin}table {name} has no associated policy."
    assert (answer.code, answer.message) == ("PolicyNotFoundException", told)
    assert refused(client.get_resource_policy, ResourceArn=arn).code == "PolicyNotFoundException"
    label = "2026-01-31T12:00:00.123"
    for missing, what in (
        (missing_arn, f"Table: {NO_SUCH_NAME} not found"),
        (f"{arn}/stream/{label}", f"Stream: {label} not found for Table: {table['TableName']}"),
    ):
        for call, more in (
            (client.get_resource_policy, {}),
            (client.put_resource_policy, {"Policy": policy}),
            (client.delete_resource_policy, {}),
        ):
            answer = refused(call, ResourceArn=missing, **more)
            told = ("ResourceNotFoundException", f"Requested resource not found: {what}")
            assert (answer.code, answer.message) == told
    elsewhere = arn.replace(client.meta.region_name, "eu-south-2")
    for strange in (elsewhere, "arn:aws:iam::123456789012:role/any"):
        invalid(WRONG + f"Invalid resource Arn: {strange}", client.get_resource_policy, ResourceArn=strange)
    for text, why in (
        ("no json", "This policy contains invalid Json"),
        ("null", "This text appears not to be a policy"),
        ('{"Statement":[]}', "Could not parse the policy: Statement is empty!"),
        ('{"Statement":[{}]}', "Missing required field Effect"),
        (
            json.dumps({"Statement": {**STATEMENT, "Action": ["dynamodb:ListTables", "s3:GetObject"]}}),
            'The following action names are invalid: "dynamodb:ListTables", "s3:GetObject"',
        ),
        (
            json.dumps({"Statement": {**STATEMENT, "Principal": {"Service": "nobody.amazonaws.com"}}}),
            "Policy contains invalid service principal",
        ),
    ):
        invalid(WRONG + f"Invalid policy document: {why}", client.put_resource_policy, ResourceArn=arn, Policy=text)
    nobody = json.dumps({"Statement": {**STATEMENT, "Principal": {"AWS": "nobody"}}})
    invalid(WRONG + "Invalid principal in policy document.", client.put_resource_policy, ResourceArn=arn, Policy=nobody)
    for change in ({"Sid": "not-alphanumeric"}, {"Effect": "Maybe"}, {"Principal": "*"}, {"Principal": {"AWS": ["*"]}}):
        text = json.dumps({"Statement": {**STATEMENT, **change}})
        assert refused(client.put_resource_policy, ResourceArn=arn, Policy=text).code == "ValidationException"
    mine = {"Condition": {"StringEquals": {"aws:PrincipalAccount": "111122223333"}}, "Sid": "Mine1"}
    for change in ({"Principal": "*", **mine}, {"Principal": "*", "Effect": "Deny"}):
        client.put_resource_policy(ResourceArn=arn, Policy=json.dumps({"Statement": {**STATEMENT, **change}}))
    client.delete_resource_policy(ResourceArn=arn)


def test_a_stream_has_a_policy_of_its_own(client, refused):
    name = create_table(client, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    described = client.describe_table(TableName=name)["Table"]
    table, stream = described["TableArn"], described["LatestStreamArn"]
    policy = json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]})
    revision = client.put_resource_policy(ResourceArn=stream, Policy=policy)["RevisionId"]
    assert client.get_resource_policy(ResourceArn=stream)["Policy"] == policy
    assert refused(client.get_resource_policy, ResourceArn=table).code == "PolicyNotFoundException"
    assert client.delete_resource_policy(ResourceArn=stream)["RevisionId"] == revision
    client.delete_table(TableName=name)


def test_encryption_is_described(client, local_settings):
    name = create_table(client, SSESpecification={"Enabled": True, "SSEType": "KMS"})
    described = client.describe_table(TableName=name)["Table"]["SSEDescription"]
    assert (described["Status"], described["SSEType"]) == ("ENABLED", "KMS")
    assert re.fullmatch("arn:aws:kms:[^:]+:[0-9]{12}:key/[0-9a-f-]{36}", described["KMSMasterKeyArn"])
    client.delete_table(TableName=name)


def test_a_cluster_refuses_what_it_would_not_do(request, client, refused):
    if request.node.callspec.params["endpoint"] != "cluster":
        pytest.skip("stored and described by `dev`")
    answer = refused(create_table, client, SSESpecification={"Enabled": True, "SSEType": "KMS"})
    assert (answer.code, answer.status) == ("ValidationException", 400)
    assert "needs a master key" in answer.message
