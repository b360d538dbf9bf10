"""Triggers with a Kafka broker, and with a Lambda handler behind Amazon's runtime interface emulator."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme
from cli_support import eventually
from cryptography.hazmat.primitives import serialization
from harness import free_ports
from target_support import Json, Table, secret, started

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif("STATOR_KAFKA_CLASSPATH" not in os.environ, reason="needs a Kafka broker"),
]

PASSWORD = "sesame"
HANDLER = """
import json, os, time

def handler(event, context):
    for record in event["Records"]:
        key = record["dynamodb"]["Keys"]["pk"]["S"]
        if key == "raises":
            raise KeyError(key)
        if key == "crashes":
            os._exit(1)
        if key == "hangs":
            time.sleep(600)
        if key == "slow":
            open(os.environ["JOURNAL"] + ".slow", "w").close()
            time.sleep(8)
        with open(os.environ["JOURNAL"], "a") as journal:
            print(json.dumps(record), file=journal)
"""


def java(*arguments: str) -> list[str]:
    return ["java", "-XX:TieredStopAtLevel=1", "-Xmx512m", "-cp", os.environ["STATOR_KAFKA_CLASSPATH"], *arguments]


class Kafka:
    """One node that is broker and controller. Its listeners are plain, with SASL, and with SASL and mutual TLS."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.ports = dict(zip(("PLAIN", "SASL", "TLS", "CONTROLLER"), free_ports(4), strict=True))
        authority = trustme.CA()
        ca, own, client = authority.cert_pem, authority.issue_cert("127.0.0.1"), authority.issue_cert("client.test")
        files = {"ca.crt": ca, "tls.crt": client.cert_chain_pems[0], "tls.key": client.private_key_pem}
        self.tls = secret(folder / "tls", {name: blob.bytes().decode() for name, blob in files.items()})
        (folder / "broker.pem").write_bytes(pkcs8(own.private_key_pem.bytes()) + own.cert_chain_pems[0].bytes())
        security = "org.apache.kafka.common.security"
        scram = f"{security}.scram.ScramLoginModule required;"
        plain = f'{security}.plain.PlainLoginModule required user_stator="{PASSWORD}";'
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@{self.address('CONTROLLER')}",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "PLAIN",
            "listeners": ",".join(f"{name}://{self.address(name)}" for name in self.ports),
            "listener.security.protocol.map": "PLAIN:PLAINTEXT,SASL:SASL_PLAINTEXT,TLS:SASL_SSL,CONTROLLER:PLAINTEXT",
            "listener.name.sasl.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
            "listener.name.sasl.plain.sasl.jaas.config": plain,
            "listener.name.sasl.scram-sha-256.sasl.jaas.config": scram,
            "listener.name.tls.sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.tls.scram-sha-512.sasl.jaas.config": scram,
            "listener.name.tls.ssl.client.auth": "required",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": folder / "broker.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": f"{self.tls}/ca.crt",
            "log.dirs": folder / "data",
            "log.cleaner.enable": "false",
            "num.partitions": 5,
            "message.max.bytes": 20_000,
        }
        self.settings = str(folder / "kafka.properties")
        Path(self.settings).write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        users = [f"--add-scram=SCRAM-SHA-{bits}=[name=stator,password={PASSWORD}]" for bits in (256, 512)]
        storage = java("kafka.tools.StorageTool", "format", "--cluster-id=c3RhdG9yLXRlc3Qta2Fma2E", *users)
        subprocess.run([*storage, f"--config={self.settings}"], check=True, timeout=300)

    def address(self, listener: str) -> str:
        return f"127.0.0.1:{self.ports[listener]}"

    def running(self) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
        return started(java("kafka.Kafka", self.settings), self.folder / "kafka.log", port=self.ports["PLAIN"])

    def target(self, listener: str, topic: str, **settings: str) -> Json:
        return {"Kafka": {"Brokers": [self.address(listener)], "Topic": topic, **settings}}

    def read(self, topic: str) -> list[Json]:
        """The values, read with Kafka's own consumer. It also checks the key and the partition of each message."""
        command = java("dev.stator.ReadTopic", self.address("PLAIN"), topic)
        values = []
        for line in subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=300).stdout.splitlines():
            partition, expected_partition, key, value = line.split(b"\t")
            values.append(json.loads(value))
            assert partition == expected_partition
            assert "dynamodb" not in values[-1] or json.loads(key) == values[-1]["dynamodb"]["Keys"]
        return values


def pkcs8(key: bytes) -> bytes:
    """Java reads no other format."""
    loaded = serialization.load_pem_private_key(key, None)
    encryption = serialization.NoEncryption()
    return bytes(loaded.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption))


@pytest.fixture(scope="module")
def kafka(tmp_path_factory: pytest.TempPathFactory) -> Kafka:
    return Kafka(tmp_path_factory.mktemp("kafka"))


def write(table: Table, versions: range) -> None:
    for version in versions:
        table.put(f"größe {version % 17}", version, padding={"S": "x" * 1000})


def check_order(records: list[Json], count: int) -> None:
    """Each of the versions below `count` has arrived, and for the first time after the earlier ones of its item."""
    versions = list(dict.fromkeys(int(record["dynamodb"]["NewImage"]["version"]["N"]) for record in records))
    assert sorted(versions) == list(range(count))
    for item in range(17):
        assert [version for version in versions if version % 17 == item] == list(range(item, count, 17))


def test_kafka_gets_every_change_in_order_across_a_kill(node: str, kafka: Kafka, tmp_path: Path) -> None:
    table = Table(node)
    # More than the broker takes in one batch.
    write(table, range(150))
    table.put("too large", 0, padding={"S": "x" * 30_000})
    settings = {"MaximumRetryAttempts": 0, "BisectBatchOnFunctionError": True, "ParallelizationFactor": 3}
    failures = {"OnFailure": kafka.target("PLAIN", "failures")}
    target = kafka.target("PLAIN", "changes")
    with contextlib.ExitStack() as stack:
        broker = stack.enter_context(kafka.running())
        worker = stack.enter_context(table.trigger(tmp_path / "kafka", target, **settings, DestinationConfig=failures))
        worker.wait_for_delivery(150)
        eventually(lambda: worker.count("givenUp"))
        write(table, range(150, 200))
        broker.kill()
        write(table, range(200, 300))
        worker.wait_for_error("Connection refused")
        with kafka.running():
            worker.wait_for_delivery(300)
            check_order(kafka.read("changes"), 300)
            assert {failure["DDBStreamBatchInfo"]["batchSize"] for failure in kafka.read("failures")} == {1}
        assert worker.count("givenUp") == 1


def test_kafka_takes_each_mechanism_and_a_corrected_password(node: str, kafka: Kafka, tmp_path: Path) -> None:
    table = Table(node)
    write(table, range(20))
    with kafka.running():
        for mechanism, listener in (("PLAIN", "SASL"), ("SCRAM-SHA-256", "SASL"), ("SCRAM-SHA-512", "TLS")):
            files = {"username": "stator", "password": "wrong", "mechanism": mechanism}
            credentials = secret(tmp_path / f"{mechanism}-secret", files)
            tls = {"TlsDir": kafka.tls} if listener == "TLS" else {}
            target = kafka.target(listener, mechanism, CredentialsDir=credentials, **tls)
            with table.trigger(tmp_path / mechanism.lower(), target, MaximumRetryAttempts=0) as worker:
                worker.wait_for_error("SaslAuthenticationFailed")
                Path(credentials, "password").write_text(PASSWORD)
                worker.wait_for_delivery(20)
            check_order(kafka.read(mechanism), 20)


@contextlib.contextmanager
def emulator(folder: Path) -> Iterator[str]:
    (folder / "function.py").write_text(HANDLER)
    port, runtime_port = free_ports(2)
    command = [os.environ["STATOR_LAMBDA_EMULATOR"], f"--runtime-interface-emulator-address=127.0.0.1:{port}"]
    command += [f"--runtime-api-address=127.0.0.1:{runtime_port}"]
    command += [os.environ["STATOR_LAMBDA_PYTHON"], "-m", "awslambdaric", "function.handler"]
    variables = {"PYTHONPATH": str(folder), "JOURNAL": str(folder / "journal"), "AWS_LAMBDA_FUNCTION_TIMEOUT": "15"}
    with started(command, folder / "emulator.log", variables, port):
        yield f"http://127.0.0.1:{port}/2015-03-31/functions/function/invocations"


def test_a_lambda_handler_runs_unchanged_and_its_failures_are_noticed(node: str, tmp_path: Path) -> None:
    table = Table(node)
    for start, key in ((0, "raises"), (10, "crashes"), (20, "hangs")):
        write(table, range(start, start + 10))
        table.put(key, 0)
    write(table, range(30, 40))
    (tmp_path / "lake").mkdir()
    settings = {"BatchSize": 1, "ParallelizationFactor": 4, "MaximumRetryAttempts": 0}
    failures = {"OnFailure": {"Destination": (tmp_path / "lake").as_uri()}}
    with emulator(tmp_path) as url:
        target = {"Http": {"Url": url}}
        with table.trigger(tmp_path / "lambda", target, **settings, DestinationConfig=failures) as worker:
            eventually(lambda: worker.count("delivered") + worker.count("givenUp") == 43)
            assert worker.count("givenUp") == 3
    records = [json.loads(line) for line in (tmp_path / "journal").read_text().splitlines()]
    check_order(records, 40)
    assert all(f"table/{table.name}/stream/" in record["eventSourceARN"] for record in records)
    assert len(list((tmp_path / "lake/failures").rglob("*.json"))) == 3


def test_the_emulator_survives_a_restart_of_the_worker_and_a_timeout(node: str, tmp_path: Path) -> None:
    table = Table(node)
    table.put("slow", 0)
    with emulator(tmp_path) as url:
        with table.trigger(tmp_path / "stopped", {"Http": {"Url": url}}):
            eventually((tmp_path / "journal.slow").exists)
        target = {"Http": {"Url": url, "TimeoutInSeconds": 3}}
        with table.trigger(tmp_path / "impatient", target, MaximumRetryAttempts=0) as worker:
            eventually(lambda: worker.count("givenUp"))
            table.put("fast", 0)
            worker.wait_for_delivery(1)
    assert "AlreadyReserved" not in (tmp_path / "emulator.log").read_text()
