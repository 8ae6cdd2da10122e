# SPDX-License-Identifier: Apache-2.0
"""Train a model with PyTorch and Gloo, and continue in the same processes when nodes crash.

Run one process on each node, with the same arguments: the number of steps, and the host names of all nodes.

    python3 train-through-crashes.py 1000 cn001 cn002 cn003 cn004 cn005

Every rank holds the whole model, so the survivors need no checkpoint. They divide the same batches among themselves,
and therefore compute the same model as a job without a crash. See programs.md for the limits.
"""

import datetime
import socket
import sys
import time
from typing import List

import torch
import torch.distributed as dist

import rollcall

PORT = 29500  # The store listens on this port plus the number of nodes, so no rank reaches an earlier store.
TIMEOUT = 60 + 4 * rollcall.read_view().grace_period  # This limits each wait, in seconds.
BATCH_SIZE = 60


class Trainer:
    """Trainer holds the state that outlives a process group."""

    def __init__(self) -> None:
        torch.manual_seed(0)
        self.model = torch.nn.Sequential(torch.nn.Linear(8, 32), torch.nn.Tanh(), torch.nn.Linear(32, 1)).double()
        self.optimizer = torch.optim.SGD(self.model.parameters(), lr=0.02, momentum=0.9)
        self.step = 0

    def synchronize(self) -> None:
        """Adopt the state of the rank that is furthest ahead, because only some ranks may have finished a step."""
        size = dist.get_world_size()
        newest = torch.tensor(self.step * size + dist.get_rank())
        dist.all_reduce(newest, dist.ReduceOp.MAX)
        state = [self.step, self.model.state_dict(), self.optimizer.state_dict()]
        dist.broadcast_object_list(state, src=int(newest) % size)
        self.step = state[0]
        self.model.load_state_dict(state[1])
        self.optimizer.load_state_dict(state[2])

    def train_step(self) -> None:
        """Train on one batch. The state changes only after the collective, so a failed step can be repeated."""
        batch = torch.randn(BATCH_SIZE, 8, dtype=torch.double, generator=torch.Generator().manual_seed(self.step))
        inputs = batch[dist.get_rank()::dist.get_world_size()]
        loss = (self.model(inputs) - inputs.sum(1, keepdim=True).sin()).square().sum() / BATCH_SIZE
        parameters = list(self.model.parameters())
        gradient = torch.cat([part.flatten() for part in torch.autograd.grad(loss, parameters)])
        dist.all_reduce(gradient)
        for parameter, part in zip(parameters, gradient.split([p.numel() for p in parameters])):
            parameter.grad = part.view_as(parameter)
        self.optimizer.step()
        self.step += 1


def accepts(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=1).close()
    except OSError:
        return False
    return True


def form_group(nodes: List[str], me: str, watch: rollcall.Watch) -> None:
    """Form a process group with the ranks that have the same list of nodes, or raise RuntimeError.

    PyTorch's own rendezvous keeps trying to reach a dead node, so this function polls, and gives up at a further loss.
    """
    port, deadline, timeout = PORT + len(nodes), time.monotonic() + 2 * TIMEOUT, datetime.timedelta(seconds=TIMEOUT)

    def pause() -> None:
        time.sleep(0.05)
        if set(watch.lost) & set(nodes) or time.monotonic() > deadline:
            raise RuntimeError(f"the ranks on {nodes} did not meet")

    while me != nodes[0] and not accepts(nodes[0], port):
        pause()
    server = dist.TCPStore(nodes[0], port, is_master=me == nodes[0], timeout=timeout, wait_for_workers=False)
    store = dist.PrefixStore(",".join(nodes), server)
    store.set(me, "ready")
    while not store.check(nodes):
        pause()
    dist.init_process_group("gloo", store=store, rank=nodes.index(me), world_size=len(nodes), timeout=timeout)


def main(steps: int, all_nodes: List[str]) -> None:
    me, trainer = socket.gethostname(), Trainer()
    if me not in all_nodes:
        sys.exit(f"{me}: this host is not among {all_nodes}; give the names that the command hostname prints")
    with rollcall.Watch(all_nodes, on_lost=rollcall.disconnect) as watch:
        while True:
            nodes = watch.survivors(TIMEOUT)
            if 2 * len(nodes) <= len(all_nodes):  # A node that was lost can still be running.
                sys.exit(f"{me}: only {nodes} remain, so another part of the job could be training")
            try:
                form_group(nodes, me, watch)
                trainer.synchronize()
                print(f"{me}: training on {','.join(nodes)} from step {trainer.step}", flush=True)
                while trainer.step < steps:
                    trainer.train_step()
                break
            except RuntimeError as error:
                failure = str(error)  # The exception itself would keep the group's connections open.
            finally:
                if dist.is_initialized():
                    dist.destroy_process_group()  # This frees the ranks that wait for this one.
            if not watch.wait(TIMEOUT):
                sys.exit(f"{me}: training failed although no node was lost: {failure}")
    norm = torch.nn.utils.parameters_to_vector(trainer.model.parameters()).norm()
    print(f"{me}: finished step {trainer.step} with weights of norm {norm:.6f}", flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
