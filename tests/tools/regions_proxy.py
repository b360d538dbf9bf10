"""One endpoint for several Regions, which Terraform's `replica` needs."""

import contextlib
import http.client
import http.server
import threading
from collections.abc import Iterator

from regions import HOST, Region


@contextlib.contextmanager
def routed(regions: list[Region]) -> Iterator[str]:
    """The URL of a reverse proxy that chooses the cluster by the Region in the signature."""
    ports = {region.name: region.ports[0]["api"] for region in regions}

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            port = ports[self.headers["Authorization"].split("/")[2]]
            body = self.rfile.read(int(self.headers["Content-Length"]))
            with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=60)) as upstream:
                upstream.request("POST", self.path, body, dict(self.headers))
                answer = upstream.getresponse()
                self.send_response_only(answer.status)
                for name, value in answer.getheaders():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(answer.read())

    with http.server.ThreadingHTTPServer((HOST, 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{HOST}:{server.server_port}"
        finally:
            server.shutdown()
