"""Stands in for kubectl in the tests of the command line. Its pods are real nodes on this machine.

The kubeconfig is a JSON file: `objects`, `logs` and `ports` by the names of pods, and `forbidden` kinds.
Each call adds a line with its process id and its arguments to the file `calls` beside it.
"""

import argparse
import contextlib
import json
import os
import pathlib
import re
import socket
import sys
import threading


def fail(message):
    sys.exit(f"E0501 12:00:00.000000    1 log.go:1] noise\nerror: {message}")


def is_selected(labels, selector):
    if several := re.fullmatch(r"(\S+) in \((.*)\)", selector):
        return labels.get(several[1]) in several[2].split(",")
    return all(labels.get(name) == value for name, value in (term.split("=") for term in selector.split(",") if term))


def get(world, call):
    kinds = {kind.split(".")[0].removesuffix("s") for kind in call.words[0].split(",")}
    if refused := kinds & set(world["forbidden"]):
        fail(f"{refused.pop()}s is forbidden")
    found = [
        found
        for found in world["objects"]
        if found["kind"].lower() in kinds
        and (call.all_namespaces or found["metadata"]["namespace"] == call.namespace)
        and is_selected(found["metadata"].get("labels", {}), call.selector)
    ]
    if len(call.words) == 1:
        return print(json.dumps({"kind": "List", "items": found}))
    named = [one for one in found if one["metadata"]["name"] == call.words[1]]
    print(json.dumps(named[0]) if named else fail(f"{call.words[1]} not found"))


def logs(world, call):
    if call.container is None:
        fail("the pod has several containers")
    lines = world["logs"].get(call.words[0] + (" previous" if call.previous else ""))
    if lines is None:
        fail(f"{call.words[0]} has no log")
    for line in lines[-call.tail :]:
        print(line if call.timestamps else line.split(" ", 1)[1], flush=True)
    if call.follow:
        threading.Event().wait()


def copy(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)


def accept(listener, port):
    while True:
        here = listener.accept()[0]
        print(f"Handling connection for {port}", flush=True)
        there = socket.create_connection(("127.0.0.1", port))
        for ends in [(here, there), (there, here)]:
            threading.Thread(target=copy, args=ends, daemon=True).start()


def port_forward(world, call):
    pod, *ports = call.words
    real = world["ports"].get(pod.removeprefix("pod/")) or fail(f"error dialing backend of {pod}")
    for port in ports:
        listener = socket.create_server((call.address, 0))
        print(f"Forwarding from {call.address}:{listener.getsockname()[1]} -> {port[1:]}", flush=True)
        threading.Thread(target=accept, args=(listener, real[port[1:]]), daemon=True).start()
    threading.Event().wait()


def main():
    parser = argparse.ArgumentParser(allow_abbrev=False)
    parser.add_argument("verb", choices=["get", "logs", "port-forward"])
    parser.add_argument("words", nargs="+")
    parser.add_argument("--kubeconfig", type=pathlib.Path, default=os.environ.get("KUBECONFIG"))
    parser.add_argument("--namespace", default="shop")
    parser.add_argument("--selector", default="")
    parser.add_argument("--tail", type=int)
    for flag in ["context", "output", "address", "since", "container"]:
        parser.add_argument(f"--{flag}")
    for flag in ["all-namespaces", "timestamps", "follow", "previous"]:
        parser.add_argument(f"--{flag}", action="store_true")
    call = parser.parse_intermixed_args()
    with open(call.kubeconfig.with_name("calls"), "a") as calls:
        calls.write(json.dumps([os.getpid(), *sys.argv[1:]]) + "\n")
    {"get": get, "logs": logs, "port-forward": port_forward}[call.verb](json.loads(call.kubeconfig.read_text()), call)


if __name__ == "__main__":
    main()
