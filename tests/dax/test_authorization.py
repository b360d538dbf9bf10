"""The published client against a cache that verifies signatures (`serve`): right, wrong, and over a restart of the cache."""

import json

import botocore.session
import pytest
from amazondax import AmazonDaxClient
from conftest import conformance, eventually
from harness import DaxProxy

KEY = ("AKIDAPP", "the-secret-of-the-application")
OTHER_KEY = ("AKIDOTHER", "the-secret-of-another")


class Cache(DaxProxy):
    """A cache with a credentials file and a volume, which can be started again on its port."""

    def __init__(self, node, folder):
        credentials = [
            {"accessKeyId": key, "secretAccessKey": secret, "principal": name}
            for name, (key, secret) in (("app", KEY), ("other", OTHER_KEY))
        ]
        (folder / "credentials.json").write_text(json.dumps({"credentials": credentials}))
        flags = [f"--credentials-file={folder / 'credentials.json'}", "--aws-access-key-id=any", "--aws-secret-access-key=any"]
        super().__init__("serve", folder, node, *flags)

    def client(self, key_id=KEY[0], secret=KEY[1], region=conformance.REGION):
        session = botocore.session.get_session()
        session.set_credentials(key_id, secret)
        return AmazonDaxClient(session, region_name=region, endpoints=[f"127.0.0.1:{self.port}"])


@pytest.fixture(scope="module")
def signed(node, tmp_path_factory):
    with Cache(node, tmp_path_factory.mktemp("signed")) as cache:
        yield cache


def test_a_right_signature_is_served(signed, hash_table):
    with signed.client() as dax:
        key = {"pk": {"N": "71"}}
        dax.put_item(TableName=hash_table, Item={**key, "a": {"S": "b"}})
        assert dax.get_item(TableName=hash_table, Key=key)["Item"] == {**key, "a": {"S": "b"}}


@pytest.mark.parametrize(
    "wrong", [{"secret": "another-one"}, {"key_id": "AKIDNOBODY"}, {"region": "eu-west-1"}]
)
def test_a_wrong_signature_is_refused_and_reads_nothing(signed, hash_table, wrong):
    key = {"pk": {"N": "72"}}
    with signed.client() as dax:
        dax.put_item(TableName=hash_table, Item={**key, "a": {"S": "secret"}})
    with pytest.raises(Exception) as refused:
        with signed.client(**wrong) as dax:
            dax.get_item(TableName=hash_table, Key=key)
    assert "secret" not in str(refused.value)


def test_a_client_goes_on_over_a_restart_with_what_it_has_learnt(signed, hash_table):
    with signed.client() as dax:
        items = [{"pk": {"N": str(80 + n)}, f"name-{n}": {"S": "x"}, "n": {"N": str(n)}} for n in range(5)]
        for item in items:
            dax.put_item(TableName=hash_table, Item=item)
            assert dax.get_item(TableName=hash_table, Key={"pk": item["pk"]})["Item"] == item
        signed.stop()
        signed.start()
        # The client authorises anew by itself; its ids mean what they meant.
        for item in items:
            read = eventually(lambda: dax.get_item(TableName=hash_table, Key={"pk": item["pk"]}))
            assert read["Item"] == item
            item["n"] = {"N": "100"}
            dax.put_item(TableName=hash_table, Item=item)
            assert dax.get_item(TableName=hash_table, Key={"pk": item["pk"]})["Item"] == item
