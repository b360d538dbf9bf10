"""The workflows, and `cargo xtask publish`: crane and helm push to a registry on loopback; gh is a stand-in."""

import hashlib
import importlib
import io
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tarfile
import time

import pytest
import yaml
from conftest import ROOT
from harness import free_ports
from stand_ins import StandIns
from test_package_services import one, package, run

pytestmark = pytest.mark.extended

# On Python 3.10, pytest brings the predecessor of tomllib.
tomllib = importlib.import_module("tomllib" if sys.version_info >= (3, 11) else "tomli")

WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
VERSION = WORKSPACE["version"]
WORKFLOWS = sorted((ROOT / ".github/workflows").iterdir())
PROGRAMS = ["storage-node", "dax-proxy", "operator", "stator"]
IMAGES = ["storage-node", "dax-proxy", "operator", "dev"]
HELM = os.environ.get("STATOR_HELM", "helm")
TOKEN = "token-of-the-test"


def test_the_workflows_pin_the_helm_that_the_tests_use():
    pins = (ROOT / "tests/src/kind/programs.rs").read_text()
    workflows = "".join(file.read_text() for file in WORKFLOWS)
    [package] = re.findall(r"kubernetes-helm=\S+", workflows)
    assert f'"{package}"' in pins


def test_the_workflows_pin_each_action_by_its_commit():
    actions = re.findall(r"uses: (\w\S+)", "".join(file.read_text() for file in WORKFLOWS))
    assert actions and [action for action in actions if not re.search("@[0-9a-f]{40}$", action)] == []


def test_actionlint_accepts_the_workflows():
    done = subprocess.run([os.environ["STATOR_ACTIONLINT"], *WORKFLOWS], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stdout) == (0, "")


@pytest.mark.parametrize("workflow", WORKFLOWS, ids=lambda file: file.name)
def test_a_workflow_runs_only_valid_commands_of_xtask_with_the_rust_of_the_workspace(workflow):
    text = workflow.read_text()
    assert set(re.findall(r"(?:rust:|toolchain install |rustup default )([\d.]+)", text)) == {WORKSPACE["rust-version"]}
    steps = [step for job in yaml.safe_load(text)["jobs"].values() for step in job.get("steps", [])]
    commands = [shlex.split(step["run"]) for step in steps if "run" in step and "name" not in step]
    commands = [words for words in commands if words != ["cargo", "test", "--locked"]]
    assert {tuple(words[:2]) for words in commands} == {("cargo", "xtask")}
    for words in commands:
        # xtask checks the flags and values before `--help`, and runs nothing.
        run(os.environ["STATOR_XTASK"], *words[2:], "--help")


def write_image(file, architecture):
    layer = bytes(1024)
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    members = {
        "manifest.json": json.dumps([{"Config": "config.json", "Layers": ["layer.tar"]}]).encode(),
        "config.json": json.dumps({"architecture": architecture, "os": "linux", "rootfs": rootfs}).encode(),
        "layer.tar": layer,
    }
    with tarfile.open(file, "w") as archive:
        for name, content in members.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    """xtask packs stand-in programs for this machine and for an Arm Mac. The other two platforms are imitated."""
    folder, programs, tools = map(tmp_path_factory.mktemp, ["packages", "programs", "tools"])
    for name in PROGRAMS:
        shutil.copy(shutil.which("true") or pytest.fail("true is not installed"), programs / name)
    machine = os.uname().machine
    package(folder / f"{machine}-unknown-linux-gnu", "--programs", programs, "--only", "archive,deb,images,sbom")

    mac, stand_ins = "aarch64-apple-darwin", StandIns(tools)
    stand_ins.add(f"{mac}-strip", 'cp "$3" "$2"')
    for name in PROGRAMS:
        (programs / name).write_bytes(bytes.fromhex("cffaedfe0c000001").ljust(32, b"\0"))
    flags = ["--programs", programs, "--only", "archive,sbom", "--target", mac]
    package(folder / mac, *flags, env=os.environ | {"PATH": stand_ins.path})

    other, architecture = ("aarch64", "arm64") if machine == "x86_64" else ("x86_64", "amd64")
    for triple in [f"{other}-unknown-linux-gnu", "x86_64-apple-darwin"]:
        out = folder / triple
        out.mkdir()
        for ending in ["tar.gz", "cdx.json"]:
            (out / f"stator-{VERSION}-{triple}.{ending}").touch()
        if "linux" in triple:
            (out / f"stator_{VERSION.replace('-', '~')}_{architecture}.deb").touch()
            for image in IMAGES:
                write_image(out / f"stator-{image}-{VERSION}-{architecture}.image.tar", architecture)
        (out / "SHA256SUMS").write_text(run("sha256sum", *os.listdir(out), cwd=out))
    return folder


def crane(*words):
    return run(os.environ["STATOR_CRANE"], *words)


@pytest.fixture
def registry(tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    [port] = free_ports(1)
    address = f"127.0.0.1:{port}"
    with subprocess.Popen([os.environ["STATOR_CRANE"], "registry", "serve", "--address", address]) as server:
        for _ in range(1000):
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    break
            time.sleep(0.03)
        yield address
        server.kill()


@pytest.fixture
def programs(tmp_path):
    programs = StandIns(tmp_path)
    programs.add("gh", f'if [ "$2" = create ]; then cp -R . {tmp_path}/assets; else echo v0.0.1; fi')
    programs.add("plain-helm", f'if [ "$1" = push ]; then set -- "$@" --plain-http; fi; {shlex.quote(HELM)} "$@"')
    return programs


def publish(packages, registry, programs, tag=f"v{VERSION}"):
    flags = ["--from", packages, "--registry", registry, "--repository", "Some-One/Fork", "--tag", tag, "--user", "me"]
    environment = os.environ | {"PATH": programs.path, "STATOR_HELM": "plain-helm", "GH_TOKEN": TOKEN}
    return run(os.environ["STATOR_XTASK"], "publish", *flags, env=environment)


def test_the_published_chart_and_compose_file_name_images_for_both_processors(packages, registry, programs, tmp_path):
    publish(packages, registry, programs)
    prefix, assets = f"{registry}/some-one/fork", tmp_path / "assets"
    chart = [f"oci://{prefix}/charts/stator", "--version", VERSION, "--plain-http", "--kube-version", "1.30.0"]
    references = [f"{prefix}/stator-{image}:{VERSION}" for image in IMAGES]
    for objects in [run(HELM, "template", "stator", *chart), one(assets, "stator-*.yaml").read_text()]:
        assert set(re.findall(rf"[\w.:/-]+/stator-[\w-]+:{VERSION}", objects)) == set(references[:3])
    service = yaml.safe_load((assets / "compose.yaml").read_text())["services"]["stator"]
    assert (service["image"], service.get("pull_policy")) == (references[3], None)
    for reference in references:
        manifests = json.loads(crane("manifest", reference))["manifests"]
        assert [manifest["platform"]["architecture"] for manifest in manifests] == ["amd64", "arm64"]

    manual = (ROOT / "docs/internals/releasing.md").read_text().replace("ghcr.io/OWNER/NAME", prefix)
    assert re.search(rf"^docker run .* {re.escape(references[3])}$", manual, re.M)
    assert f"helm install stator {' '.join(chart[:3])}\n" in manual
    [archive] = re.findall(rf"/releases/download/v{VERSION}/(\S+)", manual)
    assert (assets / archive).is_file()

    [release] = programs.calls(f"gh release create v{VERSION} --repo Some-One/Fork --verify-tag")
    expected = {file.name for file in packages.glob("*/*")}
    expected |= {f"stator-{VERSION}.tgz", f"stator-{VERSION}.yaml", "compose.yaml"}
    assert set(release.words[-len(expected) :]) == set(os.listdir(assets)) == expected
    assert run("sha256sum", "--check", "SHA256SUMS", cwd=assets).count("\n") == len(expected) - 1
    assert [*packages.rglob("config.json"), *tmp_path.rglob("config.json")] == [], "the token stays on the disk"


def test_a_refused_release_pushes_nothing(packages, registry, programs, tmp_path):
    packages = shutil.copytree(packages, tmp_path / "packages")

    def refusal(**options):
        with pytest.raises(subprocess.CalledProcessError) as caught:
            publish(packages, registry, programs, **options)
        return caught.value.stderr

    assert "the tag is v0.0.2" in refusal(tag="v0.0.2")
    programs.add("gh", f"echo v{VERSION}")
    assert "is already released" in refusal()
    programs.add("gh", "exit 1")
    assert '"release" "list"' in refusal()
    archive = one(packages, "aarch64-apple-darwin/*.tar.gz")
    archive.write_bytes(archive.read_bytes()[:-1])
    assert f"{archive.name} does not match" in refusal()
    archive.unlink()
    assert f"cannot take {archive.name}" in refusal()
    assert (crane("catalog", registry), programs.calls("gh release create")) == ("", [])


def test_the_archive_for_macos_has_no_services(packages):
    with tarfile.open(one(packages, "aarch64-apple-darwin/*.tar.gz")) as archive:
        names = {name.partition("/")[2] for name in archive.getnames()}
    assert {"bin/storage-node", "bin/kubectl-stator", "share/man/man1/stator.1"} <= names
    assert not {"lib", "share/stator"} & names


def test_the_sbom_has_the_crates_of_its_platform_as_they_are_locked(packages):
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    for triple in [f"{os.uname().machine}-unknown-linux-gnu", "aarch64-apple-darwin"]:
        crates = json.loads(one(packages / triple, "*.cdx.json").read_text())["components"]
        for crate in crates:
            assert crate["hashes"][0]["content"] == checksums[crate["name"], crate["version"]]
            assert re.fullmatch(r"[\w.() -]+", crate["licenses"][0]["expression"])
        names = {crate["name"] for crate in crates}
        assert names & {"tokio", "kube", "proptest"} == {"tokio", "kube"}
        assert ("linux-raw-sys" in names) == ("linux" in triple)
