"""What the chart's values tell the operator."""

import yaml
from monitoring import helm_template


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
        return default_cluster({"resources": resources})["resources"]["requests"].get("cpu")

    assert request({}) is None
    assert request({"limits": {"cpu": 4}}) == "250m"
    assert request({"limits": {"cpu": 4}, "requests": {"cpu": 1}}) == 1
