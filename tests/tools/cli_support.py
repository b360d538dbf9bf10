"""What the tests of the command line share."""

import contextlib
import json
import os
import subprocess
import time

from conftest import conformance
from harness import DevNode

DEADLINE_SECONDS = 90


def environment(**variables):
    """Without the keys, profiles and kubeconfig of whoever runs the tests."""
    return {
        **conformance.SEARCH_PATHS,
        "AWS_REGION": conformance.REGION,
        "AWS_ACCESS_KEY_ID": conformance.ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": conformance.SECRET_KEY,
        **variables,
    }


class Stator:
    """The program with some first arguments."""

    def __init__(self, *arguments, program=None, **variables):
        self.command = [program or os.environ["STATOR_CLI"], *arguments]
        self.environment = environment(**variables)

    def __call__(self, *arguments, code=0, given=b"", timeout=DEADLINE_SECONDS, **options):
        """Runs it to its end. `code` is the exit code that it must have, or `None` for any."""
        done = subprocess.run(
            [*self.command, *map(str, arguments)],
            input=given,
            capture_output=True,
            env=self.environment,
            timeout=timeout,
            **options,
        )
        done.out, done.err = done.stdout.decode(errors="replace"), done.stderr.decode()
        assert code in (None, done.returncode), done.out + done.err
        return done

    def json(self, *arguments, **options):
        return json.loads(self(*arguments, "-o", "json", **options).out)

    def lines(self, *arguments):
        return [json.loads(line) for line in self(*arguments, "-o", "json").out.splitlines()]

    @contextlib.contextmanager
    def started(self, *arguments, **options):
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options}
        with subprocess.Popen([*self.command, *arguments], env=self.environment, text=True, **options) as process:
            try:
                yield process
            finally:
                process.terminate()


def eventually(condition, seconds=DEADLINE_SECONDS):
    """The first true value of `condition`."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.05)
    return value


def rows(text):
    """The cells of each line of a printed table."""
    return [[cell.strip() for cell in line.split("  ") if cell] for line in text.splitlines()]


@contextlib.contextmanager
def dev_node(folder, *flags):
    """Gives its URL."""
    with DevNode(folder, *flags).killed_at_exit() as node:
        yield node.url


def wait_for_window(client, table):
    """Waits until the recovery window of a table has begun."""

    def has_begun():
        recovery = client.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
        return "LatestRestorableDateTime" in recovery["PointInTimeRecoveryDescription"]

    eventually(has_begun)
