"""Tests of Watch."""

import concurrent.futures
import os
import select
import socket
import sys
import threading
import unittest.mock
import warnings
from typing import Callable, List, Optional, Tuple

import rollcall
from fake_daemon import MOMENT, TIMEOUT, DaemonTest

NODES = ["n1", "n2", "n3", "n4"]
Callback = Callable[[List[str]], object]


class WatchTest(DaemonTest):
    def watch(self, nodes: List[str] = NODES, on_lost: Optional[Callback] = None) -> rollcall.Watch:
        watch = rollcall.Watch(nodes, on_lost)
        self.addCleanup(watch.close)
        return watch

    def await_idle(self, watch: rollcall.Watch) -> None:
        """Wait until the watch relies on its reporter alone, so that it no longer requests the view."""
        self.until(lambda: not watch._detector._must_poll)

    def watch_and_lose_n2(self, nodes: str) -> rollcall.Watch:
        """Start a watch, install a view of the given nodes, and let the watch lose n2."""
        watch = self.watch()
        self.await_idle(watch)
        self.publish(nodes)
        self.reporter(0, "n1,n2,n3,n4").send("lost n2\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n2"])
        return watch

    def test_losses_are_reported_in_callers_names_and_order(self) -> None:
        self.publish("n1 n2 n3.rack1 n4")
        calls: List[List[str]] = []
        watch = self.watch(["N4.example.org.", "n3", "n2\r", "n1"], calls.append)
        self.reporter(0, "n1,n2,n3.rack1,n4").send("lost n2,n4\n")
        self.assertEqual(watch.wait(TIMEOUT), ["N4.example.org.", "n2\r"])
        self.reporter(1, "n1,n3.rack1").send("lost n3.rack1\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n3"])
        self.assertEqual(calls, [["N4.example.org.", "n2\r"], ["n3"]])
        self.assertEqual(watch.lost, ["N4.example.org.", "n3", "n2\r"])

    def test_node_that_is_only_gone_is_not_lost(self) -> None:
        self.publish("n1 n2 n3 n4=gone", grace_period_ms=0)
        self.assertEqual(self.watch().wait(MOMENT), [])

    def test_descriptor_is_readable_until_losses_are_returned(self) -> None:
        watch = self.watch()
        self.assertFalse(select.select([watch], [], [], 0)[0])
        self.reporter(0, "n1,n2,n3,n4").send("lost n2\n")
        self.reporter(1, "n1,n3,n4").send("lost n3\n")
        self.until(lambda: len(watch.lost) == 2)
        self.assertTrue(select.select([watch], [], [], 0)[0])
        self.assertEqual(watch.wait(0), ["n2", "n3"])
        self.assertFalse(select.select([watch], [], [], 0)[0])

    def test_loss_is_visible_only_after_callback_even_if_it_fails(self) -> None:
        called, finish = threading.Event(), threading.Event()

        def fail(lost: List[str]) -> None:
            called.set()
            finish.wait(TIMEOUT)
            sys.exit()
        watch = self.watch(on_lost=fail)
        with self.assertLogs("rollcall", "ERROR"):
            self.reporter(0, "n1,n2,n3,n4").send("lost n2\n")
            self.until(called.is_set)
            self.assertEqual((watch.lost, watch.wait(0)), ([], []))
            finish.set()
            self.assertEqual(watch.wait(TIMEOUT), ["n2"])
        self.reporter(1, "n1,n3,n4")

    def test_survivors_wait_for_second_loss(self) -> None:
        watch = self.watch_and_lose_n2("n1 n2=gone n3=gone n4")
        self.assertRaisesRegex(rollcall.Timeout, "n3 is neither in the view nor lost", watch.survivors, MOMENT)
        self.reporter(1, "n1,n3,n4").send("lost n3\n")
        self.assertEqual(watch.survivors(TIMEOUT), ["n1", "n4"])
        self.assertEqual(watch.wait(0), [])

    def test_survivors_include_node_after_short_outage_but_no_lost_node(self) -> None:
        watch = self.watch_and_lose_n2("n1 n2=gone n3=gone n4")
        threading.Timer(MOMENT, self.publish, ["n1 n2 n3 n4"]).start()
        self.assertEqual(watch.survivors(TIMEOUT), ["n1", "n3", "n4"])

    def test_survivors_include_node_that_stays_out_without_being_lost(self) -> None:
        self.patch(unittest.mock.patch("rollcall._LOSS_MARGIN", MOMENT))
        self.publish("n1 n2 n3=left n4", grace_period_ms=100)
        self.assertEqual(self.watch().survivors(TIMEOUT), NODES)

    def test_survivors_do_not_include_absent_node_that_no_reporter_watches(self) -> None:
        self.patch(unittest.mock.patch("rollcall._LOSS_MARGIN", 0))
        watch = self.watch()
        self.await_idle(watch)
        self.greeting = ""  # The next process gets no CPU time.
        self.publish("n1 n2=gone n3=gone n4", grace_period_ms=0)
        self.reporter(0, "n1,n2,n3,n4").send("lost n2\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n2"])
        self.assertRaises(rollcall.Timeout, watch.survivors, MOMENT)

    def test_survivors_need_valid_view(self) -> None:
        watch = self.watch()
        self.await_idle(watch)
        self.publish("n1 n2 n3 n4", valid=False)
        self.assertRaisesRegex(rollcall.Timeout, "no valid view", watch.survivors, MOMENT)
        self.stop_daemon()
        self.assertRaisesRegex(rollcall.Timeout, "no valid view", watch.survivors, MOMENT)

    def test_reboot_that_new_reporter_cannot_notice_is_loss(self) -> None:
        watch = self.watch_and_lose_n2("n1 n2=gone n3=gone n4")
        self.reporter(1, "n1,n3,n4")
        self.publish("n1 n2=gone n3@b2 n4")
        self.assertEqual(watch.survivors(TIMEOUT), ["n1", "n4"])

    def test_reboot_in_invalid_view_is_no_loss(self) -> None:
        watch = self.watch_and_lose_n2("n1 n2=gone n3=gone n4")
        self.publish("n1 n2=gone n3@b0 n4", valid=False)
        self.assertEqual(watch.wait(2 * MOMENT), [])

    def check_reinstalled_cluster(self, instance: int, epoch: int) -> None:
        """Reinstall the founder n1 after the view 7.9. The new cluster does not know n4 at first."""
        watch = self.watch()
        self.await_idle(watch)
        self.publish("n1@b2 n2 n3 n4=absent", instance=instance, epoch=epoch)
        self.reporter(0, "n1,n2,n3,n4").send("lost n1\n")
        self.reporter(1, "n2,n3")
        self.publish("n1@b2 n2 n3 n4", instance=instance, epoch=epoch + 1)
        self.assertEqual(watch.survivors(TIMEOUT), ["n2", "n3", "n4"])
        self.reporter(2, "n2,n3,n4").send("lost n4\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n4"])

    def test_watch_follows_new_cluster_with_lower_numbers(self) -> None:
        self.check_reinstalled_cluster(instance=1, epoch=1)

    def test_watch_follows_new_cluster_with_same_numbers(self) -> None:
        self.check_reinstalled_cluster(instance=7, epoch=9)

    def test_watch_outlasts_its_process_and_daemon(self) -> None:
        watch = self.watch()
        self.await_idle(watch)
        self.stop_daemon()
        with self.assertLogs("rollcall") as log:
            self.reporter(0, "n1,n2,n3,n4").send("lost n1")  # The process is killed in the middle of its line.
            self.reporters[0].connection.close()
            self.until(lambda: len(log.output) == 2)
            self.start_daemon()
            self.reporter(1, "n1,n2,n3,n4").send("lost n4\n")
            self.assertEqual(watch.wait(TIMEOUT), ["n4"])

    def test_loss_of_all_nodes_leaves_no_survivor(self) -> None:
        watch = self.watch(["n2"])
        self.reporter(0, "n2").send("lost n2\n")
        self.assertEqual((watch.wait(TIMEOUT), watch.survivors(TIMEOUT)), (["n2"], []))

    def test_close_ends_process_and_waits_and_leaks_no_descriptor(self) -> None:
        before = len(os.listdir("/proc/self/fd"))
        watch = self.watch()
        reporter = self.reporter(0, "n1,n2,n3,n4")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(watch.wait, 2 * TIMEOUT)
            watch.close()
            self.assertEqual(waiting.result(TIMEOUT), [])
        reporter.await_exit()
        reporter.connection.close()
        self.until(lambda: len(os.listdir("/proc/self/fd")) <= before)
        self.assertRaisesRegex(rollcall.Error, "closed", watch.survivors, TIMEOUT)

    def test_wait_accepts_infinite_timeout(self) -> None:
        watch = self.watch()
        closer = threading.Timer(MOMENT, watch.close)
        closer.start()
        self.addCleanup(closer.join)
        self.assertEqual(watch.wait(float("inf")), [])

    def test_callback_can_close_watch(self) -> None:
        watch: rollcall.Watch = self.watch(on_lost=lambda lost: watch.close())
        self.reporter(0, "n1,n2,n3,n4").send("lost n2\n")
        self.until(lambda: watch.fileno() == -1)

    def test_forked_child_does_not_end_watch(self) -> None:
        watch = self.watch()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # Data loaders fork despite threads.
            child = os.fork()
        if child == 0:
            watch.close()
            os._exit(0)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.reporter(0, "n1,n2,n3,n4").send("lost n2\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n2"])

    def test_bad_nodes_are_refused(self) -> None:
        self.publish("n1 n2=absent n3.a n3.b n4.a")
        for name in "n2", "n3", "n4.b", "n9", "", "n[1-2]":
            self.assertRaises(rollcall.UnknownNodeError, rollcall.Watch, ["n1", name])
        self.assertRaises(TypeError, rollcall.Watch, [1])
        for nodes in [], "", "n[1":
            self.assertRaises(ValueError, rollcall.Watch, nodes)

    def test_node_sets_are_expanded(self) -> None:
        for nodes in "n[3-4],n1\n", ["n[3-4]", "n1"], ["n3,n4", "n1"]:
            with rollcall.Watch(nodes) as watch:
                self.assertEqual(watch.nodes, ["n3", "n4", "n1"])
        self.reporter(2, "n1,n3,n4")

    def watch_without_view(self, nodes: List[str] = NODES) -> rollcall.Watch:
        self.view["valid"] = False
        with self.assertLogs("rollcall") as log, unittest.mock.patch.object(rollcall, "_VIEW_WAIT", 0):
            watch = rollcall.Watch(nodes)
        self.addCleanup(watch.close)
        self.assertIn("begins when this node has a valid view", log.output[0])
        return watch

    def test_explicit_timeout_requires_valid_view(self) -> None:
        self.patch(unittest.mock.patch.object(rollcall, "_VIEW_WAIT", 0))
        self.view["valid"] = False
        self.assertRaises(rollcall.Timeout, rollcall.Watch, NODES, timeout=0)
        publisher = threading.Timer(MOMENT, self.publish, ["n1 n2 n3 n4"])
        publisher.start()
        self.addCleanup(publisher.join)
        with rollcall.Watch(NODES, timeout=TIMEOUT):
            self.assertTrue(self.view["valid"])

    def test_explicit_timeout_expires_if_view_lapses_during_start(self) -> None:
        self.greeting, self.responses = "", [self.respond("/v1/view")]
        self.view["valid"] = False
        self.assertRaises(rollcall.Timeout, rollcall.Watch, NODES, timeout=MOMENT)

    def test_watch_begins_with_first_valid_view(self) -> None:
        self.publish("n1 n2@b0")  # n2 has rebooted since this view, but before the job.
        watch = self.watch_without_view()
        self.publish("n1 n2 n3 n4")
        self.assertEqual(watch.survivors(TIMEOUT), NODES)
        self.reporter(0, "n1,n2,n3,n4").send("lost n3\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n3"])

    def test_late_watch_warns_of_unknown_name_until_it_joins(self) -> None:
        watch = self.watch_without_view(["n1", "n9"])
        with self.assertLogs("rollcall") as log:
            self.publish("n1")
            self.until(lambda: log.output)
        self.assertIn("watch n9: the cluster has never had", log.output[0])
        self.reporter(0, "n1")
        self.publish("n1 n9")
        self.reporter(1, "n1,n9").send("lost n9\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n9"])

    def test_watch_starts_if_view_lapses_during_start(self) -> None:
        self.greeting, self.responses = "", [self.respond("/v1/view")]
        watch = self.watch_without_view()
        self.publish("n1 n2 n3 n4")
        self.reporter(0, "n1,n2,n3,n4").send("watching\nlost n2\n")
        self.assertEqual(watch.wait(TIMEOUT), ["n2"])

    def let_answer(self, *hosts: str) -> None:
        """Let only the given hosts answer probes. The daemon knows the addresses of n1 and n2."""
        def connect(address: Tuple[str, int], timeout: float) -> None:
            raise ConnectionRefusedError() if "%s:%d" % address in hosts else socket.timeout()
        self.rpc = {"n1": "127.0.0.1:9", "n2": "[::1]:8"}
        self.patch(unittest.mock.patch("socket.create_connection", connect))

    def test_node_with_valid_view_may_write(self) -> None:
        self.let_answer()
        self.assertTrue(self.watch().may_write(TIMEOUT))

    def test_node_without_view_may_write_only_with_majority(self) -> None:
        watch = self.watch_without_view()
        self.let_answer("127.0.0.1:9", "::1:8", "n4:9")
        self.assertTrue(watch.may_write(TIMEOUT))
        self.let_answer("127.0.0.1:9", "n4:9")
        self.assertFalse(watch.may_write(0))

    def test_lost_node_does_not_count_for_majority(self) -> None:
        watch = self.watch_and_lose_n2("n1 n2=gone n3 n4")
        self.view["valid"] = False
        self.let_answer("127.0.0.1:9", "::1:8", "n4:9")
        self.assertFalse(watch.may_write(0))

    def test_node_without_daemon_may_write_with_majority(self) -> None:
        watch = self.watch()
        self.await_idle(watch)
        self.stop_daemon()
        self.let_answer("n1:7746", "n2:7746", "n3:7746")
        self.assertTrue(watch.may_write(TIMEOUT))

    def test_failure_to_start_is_raised(self) -> None:
        for self.greeting, kind, text in [
            ("error no shared memory\n", rollcall.Error, "no shared memory"),
            ("unknown no member n1\n", rollcall.UnknownNodeError, "no member n1"),
            ("Usage:\n", rollcall.Error, "version 0.6"),
        ]:
            self.assertRaisesRegex(kind, text, rollcall.Watch, NODES)
        self.greeting = ""
        self.assertRaisesRegex(rollcall.Timeout, "did not begin", rollcall.Watch, NODES, timeout=MOMENT)
        for reporter in self.reporters:
            reporter.await_exit()
        os.unlink(self.directory + "/rollcall")
        self.assertRaisesRegex(rollcall.Error, "must be in PATH", rollcall.Watch, NODES)
        self.stop_daemon()
        self.assertRaisesRegex(rollcall.Error, "check that rollcalld runs", rollcall.Watch, NODES)
