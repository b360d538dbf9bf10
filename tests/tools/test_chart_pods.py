"""The chart's settings for all pods."""

import shutil
from pathlib import Path

import pytest
import yaml
from monitoring import CHART, helm_template, render

pytestmark = pytest.mark.extended


def test_the_operator_gets_the_settings_and_passes_them_on() -> None:
    shared = {"a": "all", "b": "all"}
    env = [{"name": name, "value": "all"} for name in shared]
    pods = {"labels": shared, "annotations": shared, "env": env, "priorityClassName": "high", "platformUserIds": True}
    own = {"labels": {"b": "own"}, "annotations": {"b": "own"}, "env": [{"name": "b", "value": "own"}]}
    rendered = helm_template({"pods": pods, "operator": own, "clusterDomain": "corp.test"})
    assert rendered.returncode == 0, rendered.stderr
    assert "65532\n" not in rendered.stdout
    objects = {each["kind"]: each for each in yaml.safe_load_all(rendered.stdout) if each}
    defaults = yaml.safe_load(objects["ConfigMap"]["data"]["defaults.yaml"])
    assert (defaults["pods"], defaults["clusterDomain"]) == (pods, "corp.test")
    template = objects["Deployment"]["spec"]["template"]
    for part in ("labels", "annotations"):
        assert {"a": "all", "b": "own"}.items() <= template["metadata"][part].items()
    assert template["spec"]["priorityClassName"] == "high"
    variables = template["spec"]["containers"][0]["env"]
    assert [each["value"] for each in variables if each["name"] in shared] == ["all", "own"]


def test_a_label_that_selects_pods_is_refused() -> None:
    assert "stator.dev/rack" in helm_template({"pods": {"labels": {"stator.dev/rack": "a"}}}).stderr


def test_new_defaults_restart_the_operator_and_a_new_git_revision_does_not(tmp_path: Path) -> None:
    chart = shutil.copytree(CHART, tmp_path / "stator")

    def template_with(file: str, changes: dict[str, object]) -> object:
        (chart / file).write_text(yaml.safe_dump(yaml.safe_load((chart / file).read_text()) | changes))
        return render({}, chart)["Deployment", "stator-operator"]["spec"]["template"]

    first = template_with("Chart.yaml", {"version": "1.0.0+aaa"})
    assert template_with("Chart.yaml", {"version": "1.0.0+bbb"}) == first
    assert template_with("values.yaml", {"pods": {"ipv6": False}}) != first


def test_default_limits_reach_the_operator_and_several_operators_get_a_budget() -> None:
    def objects(values: dict[str, object]) -> dict[str, dict]:
        return {each["kind"]: each for each in yaml.safe_load_all(helm_template(values).stdout) if each}

    assert "PodDisruptionBudget" not in objects({})
    rendered = objects({"pods": {"defaultLimits": True}, "operator": {"replicas": 2}})
    assert yaml.safe_load(rendered["ConfigMap"]["data"]["defaults.yaml"])["pods"]["defaultLimits"] is True
    assert rendered["PodDisruptionBudget"]["spec"]["selector"] == rendered["Deployment"]["spec"]["selector"]
