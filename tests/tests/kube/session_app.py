"""Uses the example application as a browser would: `URL login|whoami|visits ARGUMENT`. Prints the answer."""

import json
import sys
import time
import urllib.request

url, action, user = sys.argv[1:]
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def call(method, path):
    with opener.open(urllib.request.Request(f"{url}/{path}", method=method), timeout=30) as answer:
        return json.load(answer)


if action == "login":
    token = call("POST", f"login/{user}")["token"]
    deadline = time.monotonic() + 3
    while (session := call("GET", f"whoami/{token}"))["cache"] != "hit" and time.monotonic() < deadline:
        time.sleep(0.05)
    print(json.dumps({"token": token, **session}))
else:
    print(json.dumps(call("GET", f"{action}/{user}")))
