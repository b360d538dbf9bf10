"""Runs the commands of a page of the manual as a reader does: all in one bash session.

A block fenced as `sh` is run. A block fenced as `text` is what the block before it prints: each of its lines has to be
in the output, apart from the width of spaces, and `…` stands for any text.
"""

import contextlib
import dataclasses
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).parents[2]

# Becomes a bash that adopts its orphaned descendants (PR_SET_CHILD_SUBREAPER is 36). A step may wait until a killed
# process is gone, and the first process of a container reaps late or never.
BASH = [
    sys.executable,
    "-c",
    "import ctypes, os, signal, sys; ctypes.CDLL(None).prctl(36, 1, 0, 0, 0); "
    "signal.signal(signal.SIGPIPE, signal.SIG_DFL); os.execvp('bash', ['bash', *sys.argv[1:]])",
]


@dataclasses.dataclass
class Step:
    heading: str
    commands: str
    prints: str = ""


def steps(page: str, values: dict[str, str] | None = None) -> list[Step]:
    """The steps of a page below `docs`, with the reader's own `values` in place of those of the page."""
    text = (ROOT / "docs" / page).read_text()
    for example, value in (values or {}).items():
        assert example in text, f"{page} no longer has {example}"
        text = text.replace(example, value)
    found, heading = [], ""
    for part in re.finditer(r"^## ([^\n]+)$|^```(\w*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
        title, language, body = part.groups()
        if title:
            heading = title
        elif language == "sh":
            found.append(Step(heading, body))
        elif language == "text":
            found[-1].prints = body
    return found


def under(all_steps: list[Step], *headings: str) -> list[Step]:
    assert set(headings) <= {step.heading for step in all_steps}, headings
    return [step for step in all_steps if step.heading in headings]


def without(all_steps: list[Step], *headings: str) -> list[Step]:
    left_out = under(all_steps, *headings)
    return [step for step in all_steps if step not in left_out]


def environment() -> dict[str, str]:
    """That of this process, without settings that would lead a command away from the tutorial's own servers."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "STATOR_"))}
    return kept | {
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_PAGER": "",
        "no_proxy": "*",
    }


def follow(all_steps: list[Step], directory: pathlib.Path, variables: dict[str, str], seconds: float = 120) -> None:
    """Fails at the first command that fails, and if a step does not print what the page shows. Leaves no process."""
    with tempfile.TemporaryDirectory() as folder:
        outputs = [pathlib.Path(folder, str(number)) for number in range(len(all_steps))]
        script = "set -euo pipefail\n" + "".join(
            f"{{\n{step.commands}\n}} >{shlex.quote(str(output))} 2>&1\n"
            for step, output in zip(all_steps, outputs, strict=True)
        )
        shell = subprocess.Popen(
            [*BASH, "-c", script], cwd=directory, env=variables, stdin=subprocess.DEVNULL, start_new_session=True
        )
        try:
            outcome: int | str = shell.wait(seconds)
        except subprocess.TimeoutExpired:
            outcome = f"no end after {seconds} s"
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
        printed = [output.read_text() for output in outputs if output.exists()]

    transcript = "".join(
        f"\n## {s.heading}\n{s.commands}--\n{text}" for s, text in zip(all_steps, printed, strict=False)
    )
    assert outcome == 0, f"{transcript}\nthe last step failed: {outcome}"
    for step, text in zip(all_steps, printed, strict=True):
        lines = [" ".join(line.split()) for line in text.splitlines()]
        for shown in step.prints.splitlines():
            pattern = ".*".join(map(re.escape, " ".join(shown.split()).split("…")))
            assert any(re.fullmatch(pattern, line) for line in lines), f"{step.heading}: no {shown!r} in\n{text}"
