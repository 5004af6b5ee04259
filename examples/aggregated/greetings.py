"""An aggregated API server: it serves the kind Greeting, whose one object greets the caller. Nothing is stored."""

import json
import ssl
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

from kubernetes import client, config

API_VERSION = "hello.example.com/v1"
ROOT = f"/apis/{API_VERSION}"
RESOURCE = {"name": "greetings", "singularName": "greeting", "namespaced": False, "kind": "Greeting", "verbs": ["get", "list", "watch"]}


class Handler(BaseHTTPRequestHandler):
    """The masters have authorized each request already."""

    # The data of the ConfigMap in which the masters say how to recognize them.
    trust: dict[str, str] = {}

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if not self.is_from_a_master():
            self.fail(401, "Unauthorized")
        elif url.path == ROOT:
            self.answer(200, {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": API_VERSION, "resources": [RESOURCE]})
        elif url.path == f"{ROOT}/greetings/you":
            self.answer(200, self.greeting())
        elif url.path != f"{ROOT}/greetings":
            self.fail(404, "NotFound")
        elif parse_qs(url.query).get("watch") in (["true"], ["1"]):
            self.watch()
        else:
            self.answer(200, {"kind": "GreetingList", "apiVersion": API_VERSION, "metadata": {}, "items": [self.greeting()]})

    def is_from_a_master(self) -> bool:
        """Anybody else could write any name into the headers."""
        subject = dict(part[0] for part in self.connection.getpeercert()["subject"])
        return subject.get("commonName") in json.loads(self.trust["requestheader-allowed-names"])

    def greeting(self) -> dict[str, Any]:
        user = self.headers[json.loads(self.trust["requestheader-username-headers"])[0]]
        metadata = {"name": "you", "resourceVersion": str(int(time.time()))}
        return {"kind": "Greeting", "apiVersion": API_VERSION, "metadata": metadata, "text": f"Hello, {user}!"}

    def watch(self) -> None:
        """Greets once a second, until the client leaves."""
        self.answer(200, {"type": "ADDED", "object": self.greeting()})
        try:
            while True:
                time.sleep(1)
                self.write({"type": "MODIFIED", "object": self.greeting()})
        except OSError:
            pass

    def fail(self, code: int, reason: str) -> None:
        self.answer(code, {"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason, "message": reason})

    def answer(self, code: int, body: dict[str, Any]) -> None:
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.write(body)

    def write(self, body: dict[str, Any]) -> None:
        self.wfile.write(json.dumps(body).encode() + b"\n")


def main(address: str, certificate: str, key: str) -> None:
    config.load_config()
    Handler.trust = client.CoreV1Api().read_namespaced_config_map("extension-apiserver-authentication", "kube-system").data
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    tls.load_verify_locations(cadata=Handler.trust["requestheader-client-ca-file"])
    tls.verify_mode = ssl.CERT_REQUIRED
    host, port = address.rsplit(":", 1)
    server = ThreadingHTTPServer((host, int(port)), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    print(server.server_port, flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
