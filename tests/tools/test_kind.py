"""What xtask does when something is missing or interrupted. Every program is a stand-in.

`tests/tests/kind` tests the clusters themselves.
"""

import os
import shutil
import subprocess

import pytest
from stand_ins import StandIns

pytestmark = pytest.mark.extended

SUITE = ["test", "--only", "kubernetes"]
DEMO = ["demo", "--once", "--profile", "dev", "--kubernetes"]


@pytest.fixture
def programs(tmp_path):
    programs = StandIns(tmp_path)
    for name in ["docker", "helm", "rustc", "cargo", "cargo-nextest", "python", "cc"]:
        programs.add(name)
    programs.add("df", "echo heading; echo disk 1 1 999999999 1% /")
    for name in ["images", "local-kubernetes"]:
        programs.add(tmp_path / "target/debug" / name)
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
    }

    def call(*words, **variables):
        command = [os.environ["STATOR_XTASK"], *words]
        # Its own process group, for the stand-ins that press Ctrl-C.
        done = subprocess.run(
            command, env=environment | variables, capture_output=True, text=True, timeout=60, start_new_session=True
        )
        print(done.stdout, done.stderr)
        return done

    return call


@pytest.mark.parametrize(("fault", "last"), [(":", "down"), ("kill -INT 0", "down"), ("exit 1", "export-logs")])
@pytest.mark.parametrize("step", ["up", "load-image", "exec"])
def test_only_a_cluster_that_has_failed_stays(programs, xtask, tmp_path, step, fault, last):
    programs.add(tmp_path / "target/debug/local-kubernetes", f'if [ "$3" = {step} ]; then {fault}; fi')
    assert (xtask(*SUITE).returncode == 0) == (fault == ":")
    calls = programs.calls("local-kubernetes")
    assert {call.value("--state") for call in calls} == {str(tmp_path / "cache/end-to-end")}
    assert calls[-1].words[3] == last


@pytest.mark.parametrize("name", ["kind", "local", "kind-forwarded", "local-forwarded"])
def test_root_uses_port_forwards_only_on_request(programs, xtask, name):
    programs.add("id", "echo 0")
    assert xtask(*SUITE, "--on", name).returncode == 0
    [suite] = [call for call in programs.calls("local-kubernetes") if "nextest" in call.words]
    assert ("STATOR_PORT_FORWARD" in suite.environment) == name.endswith("forwarded")


def test_each_demo_has_its_own_cluster_and_deletes_it(programs, xtask):
    for name in ["kind", "local", "auto"]:
        xtask(*DEMO, name)
    calls = programs.calls("local-kubernetes")
    created, deleted = ({call.value("--state") for call in calls if call.words[3] == word} for word in ["up", "down"])
    assert len(created) == 3
    assert deleted == created


def test_the_demo_keeps_the_context_that_was_current_at_its_start(programs, xtask):
    xtask(*DEMO, "current")
    assert {call.words[1] for call in programs.calls("kubectl")[1:]} == {"--context=first"}
    assert [call.environment["HELM_KUBECONTEXT"] for call in programs.calls("helm")] == ["first"]


@pytest.mark.parametrize(
    ("words", "missing", "message"),
    [
        (SUITE, "docker", "kind needs a running Docker, or else root and micromamba"),
        ([*DEMO, "kind"], "micromamba", "not on the PATH: kind"),
        ([*DEMO, "current"], "kubectl", "not on the PATH: kubectl"),
        (["images"], "ldd", "not on the PATH: ldd"),
    ],
)
def test_a_missing_tool_is_named_before_the_build(programs, xtask, words, missing, message):
    (programs.folder / missing).unlink()
    assert message in xtask(*words).stderr
    assert programs.calls("cargo", "local-kubernetes", "helm") == []


def test_a_cluster_for_a_run_without_the_suite_is_refused(xtask):
    assert "--on applies to the phase kubernetes" in xtask("test", "--only", "rust", "--on", "kind-forwarded").stderr


def test_a_tier_ends_by_naming_what_the_machine_cannot_run(programs, xtask):
    (programs.folder / "docker").unlink()
    done = xtask("test", "--extended")
    left_out = done.stdout.partition("\nleft out\n")[2]
    assert done.returncode == 0
    assert "==> conformance-cluster passed" in done.stdout
    for text in ["kind: kind needs a running Docker", "tools: missing: Chromium", "all of `cargo xtask test --long`"]:
        assert text in left_out


def test_in_ci_a_missing_tool_fails_the_run_before_the_build(programs, xtask):
    done = xtask("test", "--extended", CI="true")
    assert done.returncode == 1
    assert "tools: missing: Chromium" in done.stderr
    assert programs.calls("cargo build") == []


def test_a_full_disk_is_named_before_the_build(programs, xtask):
    programs.add("df", "echo heading; echo disk 1 1 1 99% /")
    assert "GiB of disk space" in xtask("test").stderr
    assert programs.calls("cargo") == []


def test_the_default_tier_needs_no_other_tool_and_hides_the_callers_aws_settings(programs, xtask):
    for name in ["docker", "helm", "kubectl", "micromamba", "cargo-nextest"]:
        (programs.folder / name).unlink()
    for name in ["cargo", "python"]:
        programs.add(name, 'test "$AWS_REGION$AWS_CONFIG_FILE" = /dev/null')
    assert xtask("test", CI="true", AWS_REGION="eu-west-1").returncode == 0
    assert programs.calls("cargo test")


def test_the_long_run_resumes_on_the_same_commit(programs, xtask):
    programs.add("nice", 'shift 2; exec "$@"')

    def runs_doc(commit, *flags):
        programs.add("git", f'case "$*" in status*) ;; "rev-parse HEAD") echo {commit};; *) exit 1;; esac')
        screen = xtask("test", "--long", *flags).stdout
        # The stand-ins have no cargo-deny, and a phase that has failed runs again.
        assert "==> deny FAILED" in screen
        return "==> doc passed" in screen

    assert [runs_doc("a"), runs_doc("a"), runs_doc("a", "--again"), runs_doc("b")] == [True, False, True, True]
