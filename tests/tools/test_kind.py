"""The commands with which the suite and the demo use a cluster. Every program that they start is a stand-in."""

import os
import pathlib
import shutil
import subprocess

import pytest
import yaml
from stand_ins import StandIns

SUITE = ["test", "--only", "kubernetes"]
ON_KIND = [*SUITE, "--on", "kind"]
DEMO = ["demo", "--once", "--profile", "dev", "--kubernetes"]


@pytest.fixture
def programs(tmp_path):
    programs = StandIns(tmp_path)
    for name in ["kind", "docker", "helm", "cargo", "clippy-driver", "cargo-nextest", "python", "cc", "cmake", "make"]:
        programs.add(name)
    for name in ["images", "local-kubernetes"]:
        programs.add(tmp_path / "target/debug" / name, 'case "$*" in *exec*s3-server*) echo http://s3;; esac')
    # The demo ends at its first `get`, before it connects to anything.
    programs.add("kubectl", 'case "$*" in *current-context) echo first;; *" get "*) exit 1;; esac')
    programs.add("python3", f'if [ "$2" = venv ]; then mkdir -p "$3"; ln -s {programs.folder} "$3/bin"; fi')
    programs.add("micromamba", f'until [ "$1" = --prefix ]; do shift; done; mkdir "$2"; ln -s {programs.folder} "$2"')
    for name in ["sh", "env", "grep", "mkdir", "ln", "ldd"]:
        (programs.folder / name).symlink_to(shutil.which(name) or pytest.fail(f"{name} is not installed"))
    return programs


@pytest.fixture
def xtask(programs, tmp_path):
    environment = {
        "PATH": programs.folder,
        "CARGO": programs.folder / "cargo",
        "CARGO_TARGET_DIR": tmp_path / "target",
        "STATOR_CACHE": tmp_path / "cache",
        # The user's own clusters.
        "KUBECONFIG": tmp_path / "production",
        "HELM_KUBECONTEXT": "production",
        "STATOR_LOCAL_KUBERNETES": tmp_path / "local",
    }

    def call(*words):
        command = [os.environ["STATOR_XTASK"], *words]
        # Its own process group, for the stand-ins that press Ctrl-C.
        done = subprocess.run(
            command, env=environment, capture_output=True, text=True, timeout=60, start_new_session=True
        )
        print(done.stdout, done.stderr)
        return done

    return call


def check_own_cluster(programs, tmp_path):
    """All commands went to the cluster that the run created, and the last one deleted it. Returns its name."""
    calls = programs.calls("kind create", "kind load", "kind export", "kind delete", "kubectl", "helm", "cargo-nextest")
    assert [calls[0].words[1], calls[-1].words[1]] == ["create", "delete"]
    [kubeconfig] = {call.environment["KUBECONFIG"] for call in calls}
    assert pathlib.Path(kubeconfig).is_relative_to(tmp_path / "cache")
    assert not pathlib.Path(kubeconfig).parent.exists()
    assert not {"HELM_KUBECONTEXT", "STATOR_LOCAL_KUBERNETES"} & {name for call in calls for name in call.environment}
    [name] = {call.value("--name") for call in calls if call.words[0] == "kind"}
    return name


def test_the_suite_gets_three_zones_its_images_and_a_backup_store(programs, xtask, tmp_path):
    assert xtask(*ON_KIND).returncode == 0
    check_own_cluster(programs, tmp_path)
    assert programs.calls("cargo ", "images")[0].words[0] == "cargo", "nothing was built before the packing"
    [create], [apply], [suite] = map(programs.calls, ["kind create", "kubectl apply", "cargo-nextest"])
    nodes = yaml.safe_load(pathlib.Path(create.value("--config")).read_text())["nodes"]
    assert len({node["labels"]["topology.kubernetes.io/zone"] for node in nodes if node["role"] == "worker"}) == 3

    packed = {
        pathlib.Path(call.value("--out"), f"{name}.tar"): f"local/stator-{name}:{call.value('--tag')}"
        for call in programs.calls("images")
        for name in call.words[call.words.index("--out") + 2 :]
    }
    loaded = {packed[pathlib.Path(call.words[-1])] for call in programs.calls("kind load")}
    _, service, deployment = yaml.safe_load_all(pathlib.Path(apply.value("--filename")).read_text())
    assert len(loaded) == 6
    assert "local/stator-session-app:example" in loaded
    assert deployment["spec"]["template"]["spec"]["containers"][0]["image"] in loaded
    assert suite.environment["STATOR_NEXT_STORAGE_NODE_IMAGE"] in loaded
    url = "http://{name}.{namespace}.svc:{port}".format(**service["metadata"], **service["spec"]["ports"][0])
    assert suite.environment["STATOR_S3_ENDPOINT"] == url


@pytest.mark.parametrize("fault", ["exit 1", "kill -INT 0"])
@pytest.mark.parametrize(("program", "step"), [("kind", "create"), ("kind", "load"), ("cargo-nextest", "nextest")])
def test_a_failure_or_ctrl_c_deletes_the_cluster(programs, xtask, tmp_path, program, step, fault):
    programs.add(program, f'if [ "$1" = {step} ]; then {fault}; fi')
    assert xtask(*ON_KIND).returncode != 0
    check_own_cluster(programs, tmp_path)
    assert bool(programs.calls("kind export logs")) == (step == "nextest")


@pytest.mark.parametrize("flags", [[], ["--on", "local-forwarded"]])
def test_the_local_cluster_is_treated_as_an_outside_one_only_on_request(programs, xtask, flags):
    assert xtask(*SUITE, *flags).returncode == 0
    [suite] = [call for call in programs.calls("local-kubernetes") if "nextest" in call.words]
    assert ("STATOR_PORT_FORWARD" in suite.environment) == bool(flags)
    assert (suite.environment["STATOR_S3_ENDPOINT"] != "http://s3") == bool(flags)
    assert programs.calls("kind", "kubectl") == []


def test_each_demo_has_its_own_cluster(programs, xtask, tmp_path):
    names = set()
    for _ in range(2):
        programs.log.write_text("")
        xtask(*DEMO, "kind")
        assert programs.calls("helm upgrade")
        names.add(check_own_cluster(programs, tmp_path))
    assert len(names) == 2


def test_the_demo_keeps_the_context_that_was_current_at_its_start(programs, xtask):
    xtask(*DEMO, "current")
    assert {call.words[1] for call in programs.calls("kubectl")[1:]} == {"--context=first"}
    assert [call.environment["HELM_KUBECONTEXT"] for call in programs.calls("helm")] == ["first"]


@pytest.mark.parametrize(
    ("words", "missing"),
    [(ON_KIND, "docker"), ([*DEMO, "kind"], "helm"), ([*DEMO, "current"], "kubectl"), (["images"], "ldd")],
)
def test_a_missing_tool_is_named_before_the_build(programs, xtask, words, missing):
    (programs.folder / missing).unlink()
    assert f"not on the PATH: {missing}" in xtask(*words).stderr
    assert programs.calls("cargo", "kind create", "helm") == []


def test_a_cluster_for_a_run_without_the_suite_is_refused(xtask):
    assert "--on applies to the phase kubernetes" in xtask("test", "--only", "rust", "--on", "kind").stderr
