"""One request is followed through the logs of a cache, a storage node and the leader."""

import re
import urllib.request

import botocore.session
import pytest
from amazondax import AmazonDaxClient
from conftest import conformance
from monitoring import until

pytestmark = pytest.mark.extended


def log_requests(program):
    url = f"http://127.0.0.1:{program.ops}/log-filter"
    request = urllib.request.Request(url, data=b"info,openraft=error,request=debug", method="PUT")
    urllib.request.urlopen(request, timeout=30).close()


def lines_with(text, *programs):
    return [line for program in programs for line in program.log.read_text().splitlines() if text in line]


def test_the_clients_request_id_is_in_the_logs_of_cache_node_and_leader(cluster, cluster_cache):
    client = conformance.make_client(cluster_cache.url, retries={"total_max_attempts": 10})
    table = conformance.create_table(client)
    router, *others = cluster.nodes
    for program in [cluster_cache, *cluster.nodes]:
        log_requests(program)

    def put_with_another_leader():
        cluster.hand_over(0)
        answer = client.put_item(TableName=table, Item={"pk": {"S": "private key"}, "v": {"S": "private value"}})
        return answer["ResponseMetadata"]["RequestId"]

    def is_logged(program, *parts):
        return any(all(part in line for part in parts) for line in lines_with(request_id, program))

    # The router may regain the leadership before the write arrives.
    request_id = until(put_with_another_leader, lambda found: lines_with(found, *others))
    fields = [f' id="{request_id}"', 'operation="PutItem"', f'table="{table}"', "status=200"]
    until(lambda: is_logged(cluster_cache, *fields))
    until(lambda: is_logged(router, *fields, "group="))
    for private in ["private key", "private value"]:
        assert not lines_with(private, cluster_cache, *cluster.nodes)


@pytest.mark.long
def test_a_request_of_the_native_protocol_has_one_id_in_cache_and_node(cluster, cluster_cache):
    table = conformance.create_table(conformance.make_client(cluster.url, retries={"total_max_attempts": 10}))
    for program in [cluster_cache, cluster.nodes[0]]:
        log_requests(program)
    session = botocore.session.get_session()
    session.set_credentials(conformance.ACCESS_KEY, conformance.SECRET_KEY)
    endpoints = [cluster_cache.url.removeprefix("http://")]
    with AmazonDaxClient(session, region_name=conformance.REGION, endpoints=endpoints) as dax:
        dax.put_item(TableName=table, Item={"pk": {"S": "a"}})

    def ids_of_puts(program):
        lines = [line for line in lines_with(f'table="{table}"', program) if 'operation="PutItem"' in line]
        return {re.findall(r' id="([^"]+)"', line)[0] for line in lines}

    until(lambda: ids_of_puts(cluster_cache) & ids_of_puts(cluster.nodes[0]))
