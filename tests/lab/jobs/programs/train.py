"""The job of primes.c for PyTorch with Gloo. It uses the same files, and knows nothing of Rollcall."""
import math
import os
import pathlib
import socket
import time

import torch
import torch.distributed as dist

STEPS, NUMBERS_PER_STEP, CHECKPOINT_STEPS, HELD_STEP = 100, 10000, 25, 60


def record(kind, value):
    now = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
    with open("events", "a") as events:
        events.write(f"{now} {socket.gethostname().partition('.')[0]} {os.getpid()} {kind} {value}\n")


def is_prime(n):
    return n > 1 and all(n % divisor for divisor in range(2, math.isqrt(n) + 1))


dist.init_process_group("gloo")
rank, size = dist.get_rank(), dist.get_world_size()
checkpoint = pathlib.Path("checkpoint")
step, primes = map(int, checkpoint.read_text().split()) if checkpoint.exists() else (0, 0)
record("start", size)
while step < STEPS:
    share = range(step * NUMBERS_PER_STEP + rank, (step + 1) * NUMBERS_PER_STEP, size)
    held = step == HELD_STEP and os.path.exists("hold")
    sums = torch.tensor([0 if held else sum(map(is_prime, share)), held])
    dist.all_reduce(sums)
    record("step", step)
    if sums[1]:
        time.sleep(0.05)
        continue
    step, primes = step + 1, primes + int(sums[0])
    if rank == 0 and step % CHECKPOINT_STEPS == 0:
        pathlib.Path("checkpoint.new").write_text(f"{step} {primes}\n")
        os.rename("checkpoint.new", checkpoint)
        record("checkpoint", step)
if rank == 0:
    record("result", primes)
    print(f"There are {primes} primes below {STEPS * NUMBERS_PER_STEP}.")
dist.destroy_process_group()
