"""An imitation of the daemon's API and of `rollcall report-loss`, which a test controls."""

import contextlib
import http.server
import json
import os
import socket
import socketserver
import sys
import tempfile
import threading
import time
import unittest
import unittest.mock
from typing import Any, Callable, Dict, List, Optional, Tuple

TIMEOUT = 30.0  # This limits each wait for something that must happen.
MOMENT = 0.5  # This is how long a test waits for something that must not happen.

# The command sends its nodes to the test, and prints what the test sends back.
COMMAND = """
import os, socket, sys
assert sys.argv[1] == "report-loss" and sys.argv[3] == "--"
test = socket.socket(socket.AF_UNIX)
test.connect(sys.argv[2][len("--socket="):] + ".reporters")
test.sendall(sys.argv[4].encode())
while os.write(1, test.recv(4096)):
    pass
"""


class Reporter:
    """Reporter is the test's end of one rollcall process."""

    def __init__(self, connection: socket.socket) -> None:
        connection.settimeout(TIMEOUT)
        self.connection, self.nodes = connection, connection.recv(4096).decode()

    def send(self, text: str) -> None:
        self.connection.sendall(text.encode())

    def await_exit(self) -> None:
        with contextlib.suppress(ConnectionResetError):
            assert self.connection.recv(1) == b""


class DaemonTest(unittest.TestCase):
    """DaemonTest gives each test a daemon whose view contains n1 to n4."""

    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory, self.path = directory.name, directory.name + "/rollcall.sock"
        self.patch(unittest.mock.patch.dict(os.environ, ROLLCALL_SOCKET=self.path, PATH=self.directory))
        with open(self.directory + "/rollcall", "w") as command:
            command.write(f"#!{sys.executable} -IS\n{COMMAND}")
        os.chmod(command.name, 0o755)

        self.responses: List[Tuple[int, bytes]] = []  # The daemon sends these before it sends documents again.
        self.addresses: Dict[str, List[str]] = {"n2": []}
        self.rpc: Dict[str, str] = {}  # rpc holds the RPC addresses that the daemon knows. It runs on n1.
        self.publish("n1 n2 n3 n4")
        self.start_daemon()
        self.addCleanup(self.stop_daemon)

        self.greeting = "watching\n"
        self.reporters: List[Reporter] = []
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(self.path + ".reporters")
        listener.listen()
        thread = threading.Thread(target=self.accept_reporters, args=[listener])
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(listener.shutdown, socket.SHUT_RDWR)

    def patch(self, patcher: Any) -> None:
        patcher.start()
        self.addCleanup(patcher.stop)

    def publish(self, nodes: str, **fields: object) -> None:
        """Install a view. Each word of nodes is a member, a member with its boot as in n1@b2, or as in n1=gone."""
        members = []
        for word in nodes.split():
            name, _, state = word.partition("=")
            name, _, boot = name.partition("@")
            identity = {} if state else {"incarnation": "0123456789abcdef", "boot": boot or "b1"}
            members.append({"name": name, "group": 0, "state": state or "alive", **identity})
        self.view = {"cluster": "lab", "instance": 7, "epoch": 9, "hash": "ab", "valid": True, "members": members,
                     "grace_period_ms": 60000, **fields}

    def respond(self, route: str) -> Tuple[int, bytes]:
        if self.responses:
            return self.responses.pop(0)
        documents = {"/v1/view": self.view, "/v1/status": {"valid": self.view["valid"]}, "/v1/group": {"group": 0}}
        documents.update({"/v1/node?name=" + name: {"addresses": known} for name, known in self.addresses.items()})
        documents.update({"/v1/node?name=" + name: {"rpc": address} for name, address in self.rpc.items()})
        documents["/v1/node"] = {"rpc": self.rpc.get("n1")}
        return 200, json.dumps(documents.get(route, {})).encode()

    def start_daemon(self) -> None:
        respond = self.respond

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                status, body = respond(self.path)
                with contextlib.suppress(OSError):
                    self.wfile.write(b"HTTP/1.0 %d Status\r\n\r\n%s" % (status, body))

        self.server: Optional[socketserver.UnixStreamServer] = socketserver.UnixStreamServer(self.path, Handler)
        threading.Thread(target=self.server.serve_forever, args=[0.01]).start()

    def stop_daemon(self) -> None:
        if self.server is not None:
            self.server.shutdown()
            self.server.server_close()
            os.unlink(self.path)
        self.server = None

    def accept_reporters(self, listener: socket.socket) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                reporter = Reporter(listener.accept()[0])
                with contextlib.suppress(OSError):
                    reporter.send(self.greeting)
                self.reporters.append(reporter)
        for reporter in self.reporters:
            reporter.connection.close()

    def until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            self.assertLess(time.monotonic(), deadline, "the condition did not come true")
            time.sleep(0.01)

    def reporter(self, number: int, nodes: str) -> Reporter:
        """Wait for a process, counting from 0, and check which nodes it watches."""
        self.until(lambda: len(self.reporters) > number)
        self.assertEqual(self.reporters[number].nodes, nodes)
        return self.reporters[number]
