"""What the chart renders for Prometheus and Grafana."""

import json
import re
import shutil

import pytest
from conftest import ROOT
from monitoring import ALERTS, CHART, DASHBOARDS, helm_template, render

pytestmark = pytest.mark.extended

ON = {"enabled": True}
ADDED = {
    "podMonitors": {("PodMonitor", f"stator-{job}") for job in ("storage", "cache", "worker", "operator")},
    "rules": {("PrometheusRule", "stator-alerts")},
    "dashboards": {("ConfigMap", f"stator-dashboard-{name}") for name in ("cache", "cluster", "tables")},
}


@pytest.fixture(scope="module")
def plain():
    return render({})


@pytest.fixture(scope="module")
def whole():
    return render(dict.fromkeys(ADDED, ON))


def alerts_of(objects):
    groups = objects["PrometheusRule", "stator-alerts"]["spec"]["groups"]
    return {rule["alert"]: rule for group in groups for rule in group["rules"]}


@pytest.mark.parametrize("part", ADDED)
def test_one_value_adds_one_part(plain, part):
    assert set(render({part: ON})) - set(plain) == ADDED[part]


def test_the_values_of_the_first_release_are_enough(tmp_path, plain, whole):
    """`helm upgrade --reuse-values` puts the old values in the place of the chart's own."""
    chart = shutil.copytree(CHART, tmp_path / "stator")
    shutil.copy(ROOT / "tests/tools/first_chart_values.yaml", chart / "values.yaml")
    assert set(render({}, chart)) == set(plain)
    upgraded = render(dict.fromkeys(ADDED, ON), chart)
    for key in set().union(*ADDED.values()):
        assert upgraded[key] == whole[key]


def test_rules_and_dashboards_are_the_plain_files(whole):
    assert alerts_of(whole) == ALERTS
    for name, dashboard in DASHBOARDS.items():
        held = whole["ConfigMap", f"stator-dashboard-{name}"]
        assert json.loads(held["data"][f"stator-{name}.json"]) == dashboard
        assert held["metadata"]["labels"]["grafana_dashboard"] == "1"


def test_the_operator_is_selected_and_its_port_is_open_to_all_namespaces(whole):
    monitor = whole["PodMonitor", "stator-operator"]["spec"]
    pod = whole["Deployment", "stator-operator"]["spec"]["template"]
    assert monitor["namespaceSelector"] == {"matchNames": ["system"]}
    assert monitor["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
    ports = {port["name"]: port["containerPort"] for port in pod["spec"]["containers"][0]["ports"]}
    scraped = {"port": ports[monitor["podMetricsEndpoints"][0]["port"]], "protocol": "TCP"}
    ingress = whole["NetworkPolicy", "stator-operator"]["spec"]["ingress"]
    assert any(scraped in rule["ports"] and "from" not in rule for rule in ingress)


@pytest.mark.parametrize(("job", "builder"), [("storage", "storage.rs"), ("cache", "dax.rs"), ("worker", "worker.rs")])
def test_nodes_are_selected_in_all_namespaces_by_the_operators_label(whole, job, builder):
    monitor = whole["PodMonitor", f"stator-{job}"]["spec"]
    component = re.search(r'const COMPONENT: &str = "(.*)";', (ROOT / "operator/src/children" / builder).read_text())
    assert monitor["selector"]["matchLabels"]["app.kubernetes.io/component"] == component[1]
    assert monitor["namespaceSelector"] == {"any": True}


def test_settings_arrive():
    objects = render(
        {
            "podMonitors": {**ON, "labels": {"release": "kps"}, "namespaces": ["shop", "123"], "interval": "15s"},
            "rules": {**ON, "labels": {"release": "kps"}},
            "dashboards": {**ON, "labels": {"boards": 1}, "annotations": {"folder": "a: b"}, "namespace": "grafana"},
        }
    )
    for key in ADDED["podMonitors"] | ADDED["rules"]:
        assert objects[key]["metadata"]["labels"]["release"] == "kps"
    monitor = objects["PodMonitor", "stator-cache"]["spec"]
    assert monitor["namespaceSelector"] == {"matchNames": ["shop", "123"]}
    assert monitor["podMetricsEndpoints"][0]["interval"] == "15s"
    dashboard = objects["ConfigMap", "stator-dashboard-cache"]["metadata"]
    assert (dashboard["namespace"], dashboard["annotations"]) == ("grafana", {"folder": "a: b"})
    assert dashboard["labels"]["boards"] == "1"
    assert "grafana_dashboard" not in dashboard["labels"]


def test_alerts_are_changed_and_switched_off_by_name():
    changed = {"expr": "up == 0", "for": "1m", "labels": {"team": "data"}}
    overrides = {"StatorSlowRequests": {"enabled": False}, "StatorNodeDown": changed}
    expected = {name: rule for name, rule in ALERTS.items() if name != "StatorSlowRequests"}
    labels = {"severity": "warning", "team": "data"}
    expected["StatorNodeDown"] = {**ALERTS["StatorNodeDown"], **changed, "labels": labels}
    assert alerts_of(render({"rules": {**ON, "overrides": overrides}})) == expected


@pytest.mark.parametrize(
    ("monitoring", "said"),
    [
        ({"rules": {**ON, "overrides": {"NodeDown": {"for": "1m"}}}}, "there is no alert NodeDown, only Stator"),
        ({"rules": {**ON, "overrides": {"StatorNodeDown": {"for": "soon"}}}}, "StatorNodeDown"),
        ({"podMonitor": ON}, "podMonitor"),
    ],
)
def test_a_wrong_value_is_refused_by_name(monitoring, said):
    rendered = helm_template({"monitoring": monitoring})
    assert rendered.returncode != 0
    assert said in rendered.stderr
