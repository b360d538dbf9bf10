"""A program of an SDK against three nodes, two of which are killed in turn while it runs.

    leader_changes.py COMMAND...

The program speaks to the first node, which stays. Each of the others has its leaderships back when it is killed again.
Ends as the program does, or with 1 where no group has changed its leader.
"""

import itertools
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / "conformance"))
from conftest import ACCESS_KEY, REGION, SECRET_KEY, Cluster  # noqa: E402

# A node that is back asks for its leaderships after five seconds.
SECONDS_BETWEEN_KILLS = 9


def leader_changes(node):
    with urllib.request.urlopen(f"http://127.0.0.1:{node.ops}/metrics") as answer:
        return int(re.search(r"^stator_leader_changes_total (\d+)", answer.read().decode(), re.MULTILINE)[1])


def ends_within(program, seconds):
    try:
        program.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


def run(command, cluster):
    settled = leader_changes(cluster.nodes[0])
    environment = {
        "AWS_ENDPOINT_URL": cluster.url,
        "AWS_REGION": REGION,
        "AWS_ACCESS_KEY_ID": ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
    }
    program = subprocess.Popen(command, env={**os.environ, **environment})
    kills = 0
    for number in itertools.cycle([1, 2]):
        if ends_within(program, SECONDS_BETWEEN_KILLS):
            break
        cluster.nodes[number].kill()
        kills += 1
        cluster.nodes[number].start()
    changes = leader_changes(cluster.nodes[0]) - settled
    print(f"{kills} nodes killed, {changes} new leaders")
    return program.returncode or int(changes == 0)


def main():
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(pathlib.Path(folder))
        try:
            outcome = run(sys.argv[1:], cluster)
        finally:
            cluster.stop()
    sys.exit(outcome)


if __name__ == "__main__":
    main()
