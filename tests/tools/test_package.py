"""What `cargo xtask package` makes of the programs that have been built, and what it refuses."""

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile

import pytest
import yaml
from conftest import ROOT, conformance
from test_package_services import one, package, run

pytestmark = pytest.mark.long

PROGRAMS = ["storage-node", "dax-proxy", "stator-operator", "stator"]
COMPOSE = yaml.safe_load((ROOT / "docker/compose.yaml").read_text())["services"]["stator"]


@pytest.fixture(scope="module")
def out(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    package(folder, "--profile", "dev", "--only", "archive,chart,images")
    yield folder
    shutil.rmtree(folder)


@pytest.fixture(scope="module")
def prefix(out, tmp_path_factory):
    folder = tmp_path_factory.mktemp("unpacked")
    run("tar", "--extract", "--file", one(out, "*-linux-gnu.tar"), "--strip-components=1", "--directory", folder)
    yield folder
    shutil.rmtree(folder)


@pytest.fixture
def small_programs(tmp_path):
    """Stand-ins for release programs, which take too long to build."""
    folder = tmp_path / "programs"
    folder.mkdir()
    for name in ["storage-node", "dax-proxy", "operator", "stator"]:
        shutil.copy(shutil.which("true"), folder / name)
    return folder


def commands(prefix, words):
    """Each command with its short help, which is the program's own account of its flags."""
    said = run(prefix / "bin" / words[0], *words[1:], "-h")
    yield words, said
    # `stator` lists its commands in several groups, each with its own heading.
    groups = re.findall(r"^(?!Arguments|Examples)[A-Z][\w ]+:\n(  [a-z].*?)\n\n", said, re.MULTILINE | re.DOTALL)
    listed = "\n".join(groups)
    for name in re.findall(r"^  (\S+)", listed, re.MULTILINE):
        if name != "help":
            yield from commands(prefix, [*words, name])


def test_every_file_has_its_checksum(out):
    sums = dict(reversed(line.split()) for line in (out / "SHA256SUMS").read_text().splitlines())
    files = [file for file in out.iterdir() if file.name != "SHA256SUMS"]
    assert len(files) == 7
    assert sums == {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in files}


def test_the_programs_are_stripped_and_kubectl_finds_its_plugin(prefix):
    assert sorted(os.listdir(prefix / "bin")) == sorted([*PROGRAMS, "kubectl-stator"])
    for program in PROGRAMS:
        sections = run("readelf", "--sections", "--wide", prefix / "bin" / program)
        assert [name in sections for name in (".text", ".symtab", ".debug_line")] == [True, False, False]
    assert run(prefix / "bin/kubectl-stator", "--version") == run(prefix / "bin/stator", "--version")
    assert "Apache License" in (prefix / "share/doc/stator/copyright").read_text()
    others = (prefix / "share/doc/stator/third-party-licences").read_text()
    assert re.search(r"^tokio [\d.]+: MIT$", others, re.MULTILINE)
    assert "Tokio Contributors" in others


@pytest.mark.parametrize("program", PROGRAMS)
def test_man_shows_every_command_with_its_flags_and_variables(prefix, program):
    environment = {"PATH": os.environ["PATH"], "MANPATH": str(prefix / "share/man"), "MANWIDTH": "1000", "LC_ALL": "C"}
    found = list(commands(prefix, [program]))
    assert len(found) > 2
    for words, said in found:
        page = run("man", "--no-hyphenation", "-".join(words), env=environment)
        names = re.findall(r"^ +(?:-\w, )?(--[\w-]+)", said, re.MULTILINE) + re.findall(r"\[env: (\w+)", said)
        assert "--help" in names
        assert [name for name in names if name not in page] == [], words


def test_bash_completes_commands_and_flags(prefix):
    def complete(*words):
        script = """
            source "$1"; shift
            COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
            function=$(complete -p "$1" | sed 's/.*-F //; s/ .*//')
            "$function" "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
            echo "${COMPREPLY[@]}"
        """
        return run(
            "bash", "-c", script, "bash", prefix / "share/bash-completion/completions" / words[0], *words
        ).split()

    assert complete("storage-node", "rai") == ["raise-formats"]
    assert complete("storage-node", "serve", "--node-n") == ["--node-name"]
    assert complete("dax-proxy", "dev", "--item-t") == ["--item-ttl-millis"]
    assert complete("stator-operator", "apply", "--end") == ["--endpoint"]
    assert complete("stator", "import", "--dry") == ["--dry-run"]
    for program in PROGRAMS:
        assert (prefix / f"share/zsh/site-functions/_{program}").read_text().startswith(f"#compdef {program}\n")
        assert f"complete -c {program} " in (prefix / f"share/fish/vendor_completions.d/{program}.fish").read_text()


def test_the_plain_yaml_is_the_chart_in_one_namespace_and_names_the_images(out):
    text = one(out, "*.yaml").read_text()
    namespace, *objects = filter(None, yaml.safe_load_all(text))
    assert (namespace["kind"], namespace["metadata"]["name"]) == ("Namespace", "stator-system")
    places = {(each["kind"], each["metadata"].pop("namespace", None)) for each in objects}
    assert {(kind, "stator-system") for kind in ("Deployment", "ServiceAccount", "RoleBinding")} <= places
    unplaced = {kind for kind, place in places if place != "stator-system"}
    assert unplaced == {"ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition", "MutatingWebhookConfiguration"}
    helm = [os.environ.get("STATOR_HELM", "helm"), "template", "stator", one(out, "*.tgz")]
    rendered = run(*helm, "--namespace", "stator-system", "--kube-version", "1.30.0")
    assert objects == list(filter(None, yaml.safe_load_all(rendered)))

    references = set()
    for image in out.glob("*.image.tar"):
        with tarfile.open(image) as archive:
            references.update(json.load(archive.extractfile("manifest.json"))[0]["RepoTags"])
    assert len(references) == 4
    assert references == {*re.findall(r"local/stator-[\w.:-]+", text), COMPOSE["image"]}


def unpack_image(file, root):
    """Returns the settings of its containers."""
    with tarfile.open(file) as archive:
        [manifest] = json.load(archive.extractfile("manifest.json"))
        layer = archive.extractfile(manifest["Layers"][0]).read()
        subprocess.run(["tar", "--extract", "--directory", root], input=layer, check=True)
        root.chmod(0o755)
        return json.load(archive.extractfile(manifest["Config"]))["config"]


def test_an_image_has_the_resolver_libraries_that_older_glibc_loads_at_run_time(out, tmp_path):
    unpack_image(one(out, "stator-dax-proxy-*.image.tar"), tmp_path)
    libraries = os.listdir(one(tmp_path, "**/libc.so.6").parent)
    assert {"libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"} <= set(libraries)


# Like a published port, it does not connect to 127.0.0.1.
CONTAINER_CLIENT = """
import socket, sys, time, boto3
from conftest import conformance
while socket.socket().connect_ex(("127.0.0.2", int(sys.argv[1]))):
    time.sleep(0.05)
url = f"http://127.0.0.2:{sys.argv[1]}"
table = conformance.create_table(conformance.make_client(url, retries={"total_max_attempts": 10}))
other = boto3.client("dynamodb", "eu-west-3", endpoint_url=url, aws_access_key_id="a", aws_secret_access_key="b")
assert other.list_tables()["TableNames"] == [table]
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="chroot and a network namespace need root")
def test_the_image_for_local_use_serves_as_the_compose_file_starts_it(out, tmp_path):
    image = unpack_image(one(out, "stator-dev-*.image.tar"), tmp_path)
    assert f"ENTRYPOINT {json.dumps(image['Entrypoint'])}" in (ROOT / "docker/Dockerfile").read_text()
    host, _, port = COMPOSE["ports"][0].split(":")
    assert (host, list(image["ExposedPorts"])) == ("127.0.0.1", [f"{port}/tcp"])
    command = ["unshare", "--net", "sh", "-c", 'ip link set lo up && echo up && exec "$@" >&2', "sh"]
    command += ["env", "-i", *image["Env"], shutil.which("chroot"), f"--userspec={image['User']}", tmp_path]
    with subprocess.Popen([*command, *image["Entrypoint"], *COMPOSE["command"]], stdout=subprocess.PIPE) as container:
        try:
            assert container.stdout.readline() == b"up\n"
            client = ["nsenter", "--net", f"--target={container.pid}", sys.executable, "-c", CONTAINER_CLIENT, port]
            subprocess.run(client, cwd=ROOT / "tests/tools", env=conformance.SEARCH_PATHS, timeout=60, check=True)
        finally:
            container.terminate()
    assert container.returncode == 0
    assert os.listdir(tmp_path / COMPOSE["volumes"][0].partition(":/")[2])


def test_a_release_is_compressed_and_readable_whatever_the_umask(small_programs, tmp_path):
    out = tmp_path / "a folder"
    package(out, "--programs", small_programs, "--only", "archive,deb", umask=0o077)
    with tarfile.open(one(out, "*.tar.gz"), "r:gz") as archive:
        modes = {(entry.mode, entry.uid) for entry in archive if not entry.issym()}
    assert modes == {(0o755, 0), (0o644, 0)}
    deb = one(out, "*.deb")
    assert b"data.tar.xz" in deb.read_bytes()
    listed = {tuple(line.split()[:2]) for line in run("dpkg-deb", "--contents", deb).splitlines()}
    assert listed == {(mode, "root/root") for mode in ("drwxr-xr-x", "-rwxr-xr-x", "-rw-r--r--", "lrwxrwxrwx")}
    assert re.match(r"libc6 \(>= 2\.\d+\),", run("dpkg-deb", "--field", deb, "Depends"))


def refusal(out, *flags, **options):
    with pytest.raises(subprocess.CalledProcessError) as caught:
        package(out, *flags, **options)
    assert not out.exists() or list(out.iterdir()) == []
    return caught.value.stderr


def test_a_release_program_of_40_mb_is_packed(small_programs, tmp_path):
    (tmp_path / "ballast").write_bytes(bytes(40_000_000))
    run("objcopy", "--add-section", f"ballast={tmp_path / 'ballast'}", small_programs / "dax-proxy")
    package(tmp_path / "out", "--programs", small_programs, "--only", "archive")
    assert len(list((tmp_path / "out").glob("*.tar.gz"))) == 1


def test_what_cannot_be_packed_is_named(small_programs, tmp_path):
    out = tmp_path / "out"
    assert 'not for "wasm32-wasip1"' in refusal(out, "--target", "wasm32-wasip1")
    assert "are for Linux" in refusal(out, "--target", "aarch64-apple-darwin", "--only", "deb")
    assert "needs helm" in refusal(out, env=os.environ | {"STATOR_HELM": str(tmp_path / "absent")})
    program = small_programs / "stator"
    of_another_processor = bytearray(program.read_bytes())
    of_another_processor[18] = 243
    program.write_bytes(of_another_processor)
    assert "stator is no program for" in refusal(out, "--programs", small_programs)
    program.unlink()
    assert f"cannot read {program}" in refusal(out, "--programs", small_programs)
