"""Tests of disconnect. Each address of the loopback network stands for a node."""

import concurrent.futures
import fcntl
import os
import select
import socket
import subprocess
import sys
import unittest.mock
from typing import Any, Tuple

import rollcall
from fake_daemon import MOMENT, TIMEOUT, DaemonTest


class DisconnectTest(DaemonTest):
    def setUp(self) -> None:
        super().setUp()
        resolve = socket.getaddrinfo

        def resolve_locally(host: str, port: None, **options: Any) -> object:
            options["flags"] = socket.AI_NUMERICHOST
            return resolve({"n2.example.org": "127.0.0.2"}.get(host, host), port, **options)
        self.patch(unittest.mock.patch("socket.getaddrinfo", resolve_locally))

    def open(self, family: int = socket.AF_INET, kind: int = socket.SOCK_STREAM) -> socket.socket:
        try:
            result = socket.socket(family, kind)
        except OSError as error:
            self.skipTest(f"the kernel lacks the address family: {error}")
        self.addCleanup(result.close)
        return result

    def listen(self, host: str) -> Tuple[str, int]:
        """Return an address whose connections are never accepted, so that only the client's end is in this process."""
        listener = self.open()
        listener.bind((host, 0))
        listener.listen(0)
        return host, listener.getsockname()[1]

    def connect(self, host: str) -> socket.socket:
        client = self.open()
        client.connect(self.listen(host))
        return client

    def is_shut_down(self, connection: socket.socket) -> bool:
        return bool(select.select([connection], [], [], 0)[0])

    def test_blocked_call_returns_and_other_sockets_are_untouched(self) -> None:
        lost, other, datagrams = self.connect("127.0.0.2"), self.connect("127.0.0.3"), self.open(kind=socket.SOCK_DGRAM)
        datagrams.connect(lost.getpeername())
        lost.settimeout(TIMEOUT)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            blocked = pool.submit(lost.recv, 1)
            self.assertRaises(concurrent.futures.TimeoutError, blocked.result, MOMENT)
            self.assertEqual(rollcall.disconnect(["n2.example.org"]), 1)
            self.assertEqual(blocked.result(TIMEOUT), b"")
        self.assertFalse(self.is_shut_down(other) or self.is_shut_down(datagrams))

    def test_addresses_come_from_daemon_and_name_service(self) -> None:
        self.addresses = {"n2": ["127.0.0.4:7746", "02:00:00:00:00:01", "[fe80::1%ib0]:7746"], "n3": ["127.0.0.3:7746"]}
        self.publish("n1 n2=gone n3")
        connections = [self.connect(f"127.0.0.{host}") for host in (2, 3, 4)]
        self.assertEqual(rollcall.disconnect(["n2.example.org"]), 2)
        self.assertEqual([self.is_shut_down(connection) for connection in connections], [True, False, True])

    def test_ipv6_socket_with_ipv4_peer_is_shut_down(self) -> None:
        client = self.open(socket.AF_INET6)
        client.connect(("::ffff:127.0.0.2", self.listen("127.0.0.2")[1]))
        self.addresses = {"n2": ["[::ffff:127.0.0.2]:7746"]}
        self.assertEqual(rollcall.disconnect(["n2"]), 1)
        self.assertTrue(self.is_shut_down(client))

    def test_attempt_to_connect_is_ended(self) -> None:
        attempt = self.open()
        attempt.setblocking(False)
        attempt.connect_ex(self.connect("127.0.0.2").getpeername())  # The listener's queue is full.
        self.assertRaises(OSError, attempt.getpeername)
        self.assertEqual(rollcall.disconnect(["127.0.0.2"]), 2)
        self.assertTrue(self.is_shut_down(attempt))

    def test_unknown_name_and_missing_daemon_do_not_spare_other_nodes(self) -> None:
        lost = self.connect("127.0.0.2")
        self.stop_daemon()
        with self.assertLogs("rollcall"), self.assertRaisesRegex(rollcall.UnknownNodeError, "from n9: no address"):
            rollcall.disconnect(["n9", "127.0.0.2"])
        self.assertTrue(self.is_shut_down(lost))

    def test_sockets_keep_blocking_despite_default_timeout(self) -> None:
        other = self.connect("127.0.0.3")
        socket.setdefaulttimeout(1)
        self.addCleanup(socket.setdefaulttimeout, None)
        self.assertEqual(rollcall.disconnect(["127.0.0.2"]), 0)
        self.assertTrue(os.get_blocking(other.fileno()))

    def test_files_stay_locked(self) -> None:
        with open(self.directory + "/checkpoint", "w") as file:
            fcntl.lockf(file, fcntl.LOCK_EX)
            rollcall.disconnect(["127.0.0.2"])
            lock = f"import fcntl; fcntl.lockf(open({file.name!r}, 'w'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
            other = subprocess.run([sys.executable, "-c", lock], stderr=subprocess.PIPE)
            self.assertIn(b"BlockingIOError", other.stderr)
