"""One request is followed through the logs of a cache, a storage node and the leader."""

import urllib.request

from conftest import conformance
from monitoring import until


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
