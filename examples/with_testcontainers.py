"""Starts Stator in a container for one test, with Testcontainers. It needs Docker, and `pip install testcontainers`."""

import boto3
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import HealthcheckWaitStrategy

IMAGE = "local/stator-dev:0.6.0"
PORT = 8000


def main() -> None:
    container = DockerContainer(IMAGE).with_command("--in-memory").with_exposed_ports(PORT)
    with container.waiting_for(HealthcheckWaitStrategy()) as stator:
        client = boto3.client(
            "dynamodb",
            endpoint_url=f"http://{stator.get_container_host_ip()}:{stator.get_exposed_port(PORT)}",
            region_name="us-east-1",
            aws_access_key_id="local",
            aws_secret_access_key="local",
        )
        client.create_table(
            TableName="orders",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        print(client.list_tables()["TableNames"])


if __name__ == "__main__":
    main()
