"""The labels that the chart puts on its objects."""

import re
import shutil

import pytest
import yaml
from monitoring import CHART, render

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("build", ["f6d6e16abcde", "a" * 49 + ".b"])
def test_a_version_with_build_metadata_gives_valid_labels(tmp_path, build):
    """Flux appends the digest or the revision to a chart's version."""
    chart = shutil.copytree(CHART, tmp_path / "stator")
    description = yaml.safe_load((chart / "Chart.yaml").read_text())
    (chart / "Chart.yaml").write_text(yaml.safe_dump(description | {"version": f"0.3.0+{build}"}))
    label = render({}, chart)["Deployment", "stator-operator"]["metadata"]["labels"]["helm.sh/chart"]
    assert re.fullmatch(r"stator-[\w.-]{0,55}[a-z0-9]", label)
