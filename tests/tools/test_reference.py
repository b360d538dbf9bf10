"""The generated reference pages are up to date."""

import os
import pathlib
import shutil
import subprocess

import pytest
from conftest import ROOT

REGENERATE = "cargo run --bin manuals -- --reference docs/reference"


def generate(root: pathlib.Path, folder: pathlib.Path) -> subprocess.CompletedProcess[str]:
    manuals = pathlib.Path(os.environ["STATOR_CLI"]).with_name("manuals")
    return subprocess.run([manuals, "--reference", folder], cwd=root, capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize("page", ["flags.md", "crds.md", "chart-values.md"])
def test_a_generated_page_is_up_to_date(page: str, tmp_path: pathlib.Path) -> None:
    done = generate(ROOT, tmp_path)
    assert done.returncode == 0, done.stderr
    committed = (ROOT / "docs/reference" / page).read_text()
    assert committed == (tmp_path / page).read_text(), f"docs/reference/{page} is stale; run `{REGENERATE}`"


def test_a_chart_value_without_a_description_is_refused(tmp_path: pathlib.Path) -> None:
    values = shutil.copytree(ROOT / "charts/stator", tmp_path / "charts/stator") / "values.yaml"
    values.write_text("operator:\n  replicas: 1\n")
    done = generate(tmp_path, tmp_path)
    assert done.returncode != 0
    assert "by a comment in values.yaml" in done.stderr
