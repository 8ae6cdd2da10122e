// Command demo shows how a cluster on IP over InfiniBand handles a killed daemon and a crashed leader.
//
//	demo CACHE
//
// It boots a guest with simulated InfiniBand adapters, keeping the guest's kernel in the directory CACHE, and runs
// itself again inside that guest.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/vm/infiniband"
	"rollcall/tests/vm/machine"
)

// timeout bounds the whole run, including the first download of the kernel.
const timeout = 15 * time.Minute

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := errors.New("usage: demo CACHE")
	if infiniband.InGuest() {
		err = show(ctx)
	} else if len(os.Args) == 2 {
		err = runInGuest(ctx, os.Args[1])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func runInGuest(ctx context.Context, cache string) error {
	fmt.Println("Booting a guest in which Linux's ib_ipoib driver runs on simulated InfiniBand adapters. This takes about a minute.")
	kernel, err := machine.FetchInfiniBand(ctx, cache, "6.1")
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "rollcall-demo-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := machine.Build(ctx, dir, "rollcall/cmd/rollcalld"); err != nil {
		return err
	}
	guest, err := kernel.BootAlone(ctx, machine.Files{"/bin/demo": self, "/bin/rollcalld": dir + "/rollcalld"})
	if err != nil {
		return err
	}
	defer guest.Close()
	out, err := guest.Run(ctx, "demo")
	if err == nil {
		fmt.Print(out)
	}
	return err
}

// show runs in the guest, which is discarded afterwards.
func show(ctx context.Context) error {
	c, err := infiniband.Build(infiniband.Options{Mode: "datagram"})
	if err != nil {
		return err
	}
	watch, err := c.Watch(c.Names()...)
	if err != nil {
		return err
	}
	if err := c.Start(c.Names()...); err != nil {
		return err
	}
	view, err := watch.AllAlive(ctx, c.Names()...)
	if err != nil {
		return err
	}
	leader, members := view.Leader, c.Without(view.Leader)
	status, err := c.Nodes()[0].Client().Status(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("\nFour nodes agree on epoch %d, and %s leads. Data plane: %s, attached by %s. Heartbeats: %v x %d.\n",
		view.Epoch, leader, status.Plane, status.Attach, infiniband.Interval, infiniband.Rounds)
	if err := killDaemon(ctx, c, watch, members[2]); err != nil {
		return err
	}
	return crashLeader(ctx, c, watch, leader)
}

// outage is how long each fault lasts.
const outage = 3 * time.Second

func killDaemon(ctx context.Context, c *infiniband.Cluster, watch *cluster.Watch, member string) error {
	fmt.Printf("\nThe daemon of %s is killed, and started again after %v.\n", member, outage)
	if err := c.Terminate(syscall.SIGKILL, member); err != nil {
		return err
	}
	time.Sleep(outage)
	away := watch.State(c.Without(member)[0]).View
	if err := c.Start(member); err != nil || away == nil {
		return errors.Join(errors.New("a daemon does not run"), err)
	}
	fmt.Printf("Its kernel answers meanwhile: the view has epoch %d and the members %v.\n", away.Epoch, cluster.Members(away))
	_, err := watch.AllAlive(ctx, c.Names()...)
	return err
}

func crashLeader(ctx context.Context, c *infiniband.Cluster, watch *cluster.Watch, leader string) error {
	fmt.Printf("\nThe leader %s crashes while a real-time loop keeps the kernel's threads off the CPU for %v.\n", leader, outage)
	fault, err := c.CrashUnderLoad(leader, outage)
	if err != nil {
		return err
	}
	removal, err := watch.Removed(ctx, fault, []string{leader}, c.Without(leader))
	if err != nil {
		return err
	}
	fmt.Printf("%s is elected and removes it. All survivors have epoch %d after %v of simulated time.\n",
		removal.Record.Leader, removal.Epoch.To, removal.Since(removal.Last().At).Round(time.Millisecond))
	return nil
}
