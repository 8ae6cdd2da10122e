"""Block on a connection to a node, and print the survivors once it is free. The arguments are an address and nodes."""

import socket
import sys
import time

import rollcall

with rollcall.Watch(sys.argv[2:], on_lost=rollcall.disconnect) as watch:
    with socket.create_connection((sys.argv[1], 9000)) as connection:
        print("blocked with", len(rollcall.read_view().members), "members", rollcall.valid(), flush=True)
        connection.recv(1)
    print("freed", flush=True)
    while "n04" in rollcall.read_view().members and "n04" not in watch.lost:
        time.sleep(0.05)  # On a busy computer, the test can crash the second node late.
    print("the survivors are", *watch.survivors(60), flush=True)
