"""What the tests of monitoring share: the rendered chart, a Prometheus, and metrics as programs serve them."""

import json
import os
import re
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request

import yaml
from conftest import ROOT
from harness import free_ports

CHART = ROOT / "charts/stator"
ALERTS = {
    rule["alert"]: rule
    for group in yaml.safe_load((CHART / "files/alerts.yaml").read_text())["groups"]
    for rule in group["rules"]
}
DASHBOARDS = {path.stem: json.loads(path.read_text()) for path in sorted((CHART / "files/dashboards").glob("*.json"))}
WITHIN_SECONDS = 90


def helm_template(values, chart=CHART):
    helm = os.environ.get("STATOR_HELM", "helm")
    command = [helm, "template", "stator", chart, "--namespace=system", "--kube-version=1.30.0", "--values=-"]
    values = {"crds": {"install": False}, **values}
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)


def render(monitoring, chart=CHART):
    """The objects of the chart by kind and name."""
    rendered = helm_template({"monitoring": monitoring} if monitoring else {}, chart)
    assert rendered.returncode == 0, rendered.stderr
    return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(rendered.stdout) if each}


def until(find, expected=bool):
    """Calls `find` until its result is as expected, and returns that."""
    deadline = time.monotonic() + WITHIN_SECONDS
    while not expected(found := find()):
        assert time.monotonic() < deadline, f"still {found!r}"
        time.sleep(0.1)
    return found


def scrape(ops_port):
    with urllib.request.urlopen(f"http://127.0.0.1:{ops_port}/metrics", timeout=30) as answer:
        return answer.read().decode()


def metrics_in(query):
    """The names of the metrics that a PromQL query reads."""
    others = r'"[^"]*"|\{[^}]*\}|\[[^]]*\]|\b(by|on)\s*\([^)]*\)|\b(and|or|unless|offset)\b'
    # A name before a parenthesis is that of a function.
    return set(re.findall(r"\b[a-z_]\w*\b(?! *\()", re.sub(others, " ", query)))


class Prometheus:
    def __init__(self, folder, rules, scrape_configs):
        (folder / "rules.yaml").write_text(yaml.safe_dump(rules))
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.yaml"],
            "scrape_configs": scrape_configs,
        }
        (folder / "prometheus.yaml").write_text(yaml.safe_dump(config))
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        command = ["prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=data"]
        with open(folder / "log", "wb") as log:
            command.append(f"--web.listen-address={self.address}")
            self.process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        self.log = folder / "log"

    def is_ready(self):
        assert self.process.poll() is None, self.log.read_text()
        try:
            urllib.request.urlopen(f"http://{self.address}/-/ready", timeout=5).close()
        except OSError:
            return False
        return True

    def get(self, path, **parameters):
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=30) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as refusal:
            raise AssertionError(f"{parameters}: {refusal.read().decode()}") from None

    def query(self, query):
        return self.get("query", query=query)["result"]

    def value(self, query):
        """Of a query with one result at most."""
        results = self.query(query)
        assert len(results) <= 1, results
        return float(results[0]["value"][1]) if results else None

    def reaches(self, query, expected):
        until(lambda: (query, self.value(query)), lambda found: found[1] == expected)

    def firing(self, name):
        alerts = self.get("alerts")["alerts"]
        return [alert for alert in alerts if alert["labels"]["alertname"] == name and alert["state"] == "firing"]

    def stop(self):
        self.process.kill()
        self.process.wait()
