# SPDX-License-Identifier: Apache-2.0
"""Train a model with PyTorch and Gloo, and continue in the same processes when nodes crash.

Give all processes the same arguments: the number of steps, and the host names of all nodes.

    python3 train-through-crashes.py 1000 'cn[001-005]'

For several ranks on each node, use Slurm's --ntasks-per-node, or set LOCAL_RANK and LOCAL_WORLD_SIZE.

Every rank holds the whole model, so the survivors need no checkpoint. They divide the same batches among themselves,
and therefore compute the same model as a job without a crash. A requeued job continues from checkpoint.pt in the
working directory, which all nodes must share. See programs.md for the limits.
"""

import datetime
import os
import socket
import sys
import time
from typing import Any, List, Optional

import torch
import torch.distributed as dist

import rollcall

PORT = 29500  # The store listens on this port plus the number of nodes, so no rank reaches an earlier store.
TIMEOUT = 60 + 4 * rollcall.read_view().grace_period  # This limits each wait, in seconds.
OUTAGE_TIMEOUT = 900  # This limits the wait for a valid view after a failure, in seconds. The head node may be booting.
BATCH_SIZE = 60
CHECKPOINT, CHECKPOINT_STEPS = "checkpoint.pt", 100

LOCAL_RANK = int(os.getenv("LOCAL_RANK") or os.getenv("SLURM_LOCALID") or 0)
RANKS_PER_NODE = int(os.getenv("LOCAL_WORLD_SIZE") or os.getenv("SLURM_NTASKS_PER_NODE") or 1)


class Shares:
    """Shares is the data set that holds one rank's share of the batch for each step."""

    def __init__(self, rank: int, size: int) -> None:
        self.rows = slice(rank, None, size)

    def __getitem__(self, step: int) -> torch.Tensor:
        return torch.randn(BATCH_SIZE, 8, dtype=torch.double, generator=torch.Generator().manual_seed(step))[self.rows]


class Trainer:
    """Trainer holds the state that outlives a process group."""

    def __init__(self) -> None:
        torch.manual_seed(0)
        self.model = torch.nn.Sequential(torch.nn.Linear(8, 32), torch.nn.Tanh(), torch.nn.Linear(32, 1)).double()
        self.optimizer = torch.optim.SGD(self.model.parameters(), lr=0.02, momentum=0.9)
        self.step = 0
        if os.path.exists(CHECKPOINT):
            self.restore(torch.load(CHECKPOINT))

    def state(self) -> List[Any]:
        return [self.step, self.model.state_dict(), self.optimizer.state_dict()]

    def restore(self, state: List[Any]) -> None:
        self.step = state[0]
        self.model.load_state_dict(state[1])
        self.optimizer.load_state_dict(state[2])

    def save(self, watch: rollcall.Watch) -> None:
        """Write a checkpoint in the first rank, or raise RuntimeError if that rank is cut off."""
        if dist.get_rank() != 0:
            return
        if not watch.may_write(TIMEOUT):
            raise RuntimeError("this node is cut off, so it must not write a checkpoint")
        draft = f"{CHECKPOINT}.{socket.gethostname()}"
        torch.save(self.state(), draft)
        os.replace(draft, CHECKPOINT)

    def synchronize(self) -> None:
        """Adopt the state of the rank that is furthest ahead, because only some ranks may have finished a step."""
        rank, size = dist.get_rank(), dist.get_world_size()
        newest = torch.tensor(self.step * size + rank)
        dist.all_reduce(newest, dist.ReduceOp.MAX)
        state = self.state()
        dist.broadcast_object_list(state, src=int(newest) % size)
        self.restore(state)
        steps = range(self.step, sys.maxsize)
        loader = torch.utils.data.DataLoader(Shares(rank, size), batch_size=None, sampler=steps, num_workers=1)
        self.shares = iter(loader)

    def train_step(self) -> None:
        """Train on one batch. The state changes only after the collective, so a failed step can be repeated."""
        inputs = next(self.shares)
        loss = (self.model(inputs) - inputs.sum(1, keepdim=True).sin()).square().sum() / BATCH_SIZE
        parameters = list(self.model.parameters())
        gradient = torch.cat([part.flatten() for part in torch.autograd.grad(loss, parameters)])
        dist.all_reduce(gradient)
        for parameter, part in zip(parameters, gradient.split([p.numel() for p in parameters])):
            parameter.grad = part.view_as(parameter)
        self.optimizer.step()
        self.step += 1


def own_name(nodes: List[str]) -> str:
    """Return this host's name in the list. Slurm's name need not be the host's, and either may lack the domain."""
    for own in (os.getenv("SLURMD_NODENAME", ""), socket.gethostname()):
        exact = [name for name in nodes if name == own]
        matches = exact or [name for name in nodes if name.lower().split(".")[0] == own.lower().split(".")[0]]
        if len(matches) == 1:
            return matches[0]
    sys.exit(f"{socket.gethostname()}: this host is not among {nodes}; give the names that the command hostname prints")


def accepts(host: str, port: int) -> bool:
    try:
        socket.create_connection((host, port), timeout=1).close()
    except OSError:
        return False
    return True


def form_group(nodes: List[str], watch: rollcall.Watch) -> None:
    """Form a process group with the ranks that have the same list of nodes, or raise RuntimeError.

    PyTorch's own rendezvous keeps trying to reach a dead node, so this function polls, and gives up at a further loss.
    """
    port, deadline, timeout = PORT + len(nodes), time.monotonic() + 2 * TIMEOUT, datetime.timedelta(seconds=TIMEOUT)
    rank, size = nodes.index(own_name(watch.nodes)) * RANKS_PER_NODE + LOCAL_RANK, len(nodes) * RANKS_PER_NODE

    def pause() -> None:
        time.sleep(0.05)
        if set(watch.lost) & set(nodes) or time.monotonic() > deadline:
            raise RuntimeError(f"the ranks on {nodes} did not meet")

    while rank != 0 and not accepts(nodes[0], port):
        pause()
    server = dist.TCPStore(nodes[0], port, is_master=rank == 0, timeout=timeout, wait_for_workers=False)
    store = dist.PrefixStore(",".join(nodes), server)
    store.set(f"rank {rank}", "ready")
    while not store.check([f"rank {other}" for other in range(size)]):
        pause()
    dist.init_process_group("gloo", store=store, rank=rank, world_size=size, timeout=timeout)


def train(trainer: Trainer, steps: int, nodes: List[str], watch: rollcall.Watch) -> Optional[str]:
    """Train on the nodes until the last step. Return None, or the error that has interrupted the training."""
    try:
        form_group(nodes, watch)
        trainer.synchronize()
        print(f"{own_name(watch.nodes)}: training on {','.join(nodes)} from step {trainer.step}", flush=True)
        while trainer.step < steps:
            if trainer.step % CHECKPOINT_STEPS == 0:
                trainer.save(watch)
            trainer.train_step()
        trainer.save(watch)
        return None
    except RuntimeError as error:
        return str(error)  # The exception itself would keep the group's connections open.
    finally:
        if dist.is_initialized():
            dist.destroy_process_group()


def main(steps: int, node_sets: List[str]) -> None:
    trainer = Trainer()
    # The loader's workers inherit the connections between survivors, so only a shutdown of all of them frees each rank.
    with rollcall.Watch(node_sets, on_lost=lambda lost: rollcall.disconnect(node_sets)) as watch:
        nodes = watch.nodes
        host = own_name(nodes)
        while True:
            failure = train(trainer, steps, nodes, watch)
            if failure is None:
                break
            rollcall.valid(timeout=OUTAGE_TIMEOUT)  # Without a valid view, no node is reported as lost.
            if not watch.wait(TIMEOUT):
                sys.exit(f"{host}: training failed although no node was lost: {failure}")
            nodes = watch.survivors(OUTAGE_TIMEOUT + TIMEOUT)
            if 2 * len(nodes) <= len(watch.nodes):  # A node that was lost can still be running.
                sys.exit(f"{host}: only {nodes} remain, so another part of the job could be training")
    norm = torch.nn.utils.parameters_to_vector(trainer.model.parameters()).norm()
    print(f"{host}: finished step {trainer.step} with weights of norm {norm:.6f}", flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
