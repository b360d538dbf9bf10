"""Follows docs/tutorials/kubernetes.md in the namespace that the argument names: tutorial.py NAMESPACE

The chart is installed, the namespace exists, and kubectl and aws are on the PATH.
A StorageCluster `default` is used if there is one. It and the Table `invoices` stay, without the tutorial's item.
"""

import pathlib
import socket
import sys

sys.path.append(str(pathlib.Path(__file__).parents[2] / "tools"))

import manual  # noqa: E402

# The tutorial waits up to five minutes for its table.
SECONDS = 360


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def main(namespace: str) -> None:
    steps = manual.steps("tutorials/kubernetes.md", {"18000": str(free_port())})
    variables = manual.environment() | {"NS": namespace}
    manual.follow(manual.without(steps, "Install", "Clean up"), manual.ROOT, variables, SECONDS)
    print("the tutorial works as written")


if __name__ == "__main__":
    main(*sys.argv[1:])
