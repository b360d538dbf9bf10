"""What the chart's values tell the operator."""

import pytest
import yaml
from monitoring import helm_template

pytestmark = pytest.mark.extended


def objects(values: dict[str, object]) -> dict[str, dict]:
    rendered = helm_template(values)
    assert rendered.returncode == 0, rendered.stderr
    return {each["kind"]: each for each in yaml.safe_load_all(rendered.stdout) if each}


def default_cluster(spec: dict[str, object]) -> dict:
    return yaml.safe_load(objects({"storageCluster": spec})["ConfigMap"]["data"]["defaults.yaml"])["storageCluster"]


def test_the_operator_chooses_the_spread_unless_a_value_does() -> None:
    assert default_cluster({})["podAntiAffinityType"] == "auto"
    for spread in ("auto", "required", "preferred"):
        assert default_cluster({"podAntiAffinityType": spread})["podAntiAffinityType"] == spread


def test_the_operator_chooses_the_processor_request_and_a_limit_does_not_raise_it() -> None:
    def request(resources: object) -> object:
        return default_cluster({"resources": resources})["resources"].get("requests", {}).get("cpu")

    assert request({}) is None
    assert request({"limits": {"cpu": 4}}) == "250m"
    assert request({"limits": {"cpu": 4}, "requests": {"cpu": 1}}) == 1


def test_the_port_of_the_webhook_reaches_the_operator_and_its_policy() -> None:
    for webhook, port in (({}, 9443), ({"port": None}, 9443), ({"port": 10250}, 10250)):
        rendered = objects({"webhook": webhook})
        container = rendered["Deployment"]["spec"]["template"]["spec"]["containers"][0]
        assert {"name": "STATOR_WEBHOOK_PORT", "value": str(port)} in container["env"]
        assert {"name": "webhook", "containerPort": port} in container["ports"]
        assert [each["port"] for each in rendered["NetworkPolicy"]["spec"]["ingress"][0]["ports"]] == [9092, port]


def test_a_port_that_the_webhook_cannot_have_is_refused() -> None:
    for port in (443, 9092, 65536):
        assert "port" in helm_template({"webhook": {"port": port}}).stderr


@pytest.mark.parametrize(
    ("spec", "is_coherent"), [({}, True), ({"coherent": False}, False), ({"fillConsistency": "eventual"}, False)]
)
def test_a_new_default_cache_is_coherent_unless_a_value_rules_that_out(spec: dict, is_coherent: bool) -> None:
    defaults = yaml.safe_load(objects({"daxCluster": {"spec": spec}})["ConfigMap"]["data"]["defaults.yaml"])
    assert defaults["daxCluster"]["spec"].get("coherent", False) is is_coherent
