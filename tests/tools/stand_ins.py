"""Shell scripts that replace other programs, and record how they were called."""

import dataclasses
import os
import pathlib
import shlex


@dataclasses.dataclass
class Call:
    words: list[str]
    environment: dict[str, str]

    def value(self, flag: str) -> str:
        return self.words[self.words.index(flag) + 1]


class StandIns:
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.log = folder / "bin", folder / "calls"
        self.path = f"{self.folder}:{os.environ['PATH']}"
        self.log.touch()

    def add(self, name: str | pathlib.Path, script: str = "") -> pathlib.Path:
        """`name` is a program on `self.path`, or an absolute path."""
        file = self.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        variables = "env | grep -E '^(KUBECONFIG|HELM_KUBECONTEXT|STATOR_[A-Z0-9_]*)='"
        record = rf"""printf '%s\0' {file.name} "$@"; {variables}; printf '\1'"""
        # Programs run side by side, so each appends its record in one write.
        log = shlex.quote(str(self.log))
        append = f"({record}) > {log}.$$; /bin/cat {log}.$$ >> {log}; /bin/rm {log}.$$"
        file.write_text(f"#!/bin/sh\n{append}\n{script}\n")
        file.chmod(0o755)
        return file

    def calls(self, *beginnings: str) -> list[Call]:
        """The calls whose command line starts with one of `beginnings`, in order."""
        calls = []
        for record in self.log.read_text().split("\1")[:-1]:
            *words, variables = record.split("\0")
            if " ".join(words).startswith(beginnings):
                calls.append(Call(words, dict(line.split("=", 1) for line in variables.splitlines())))
        return calls
