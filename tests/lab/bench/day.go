package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/cluster"
	"rollcall/view"
	"rollcall/view/publish"
)

// These are the counts of one day's work on a member with the default settings and one rail.
const (
	minutesPerDay = 24 * 60
	// epochsPerDay is the rate of one view per minute, above which the shipped rules raise an alert.
	epochsPerDay = minutesPerDay
	pingsPerDay  = int(24*time.Hour/testbridge.ScreenInterval) * testbridge.ScreenPings
)

// A member that loses dayLoss thousandths of its frames in each direction tests its link, and so sends the pings of a
// day in minutes. The loss pauses before it causes a finding, which would end the tests.
const (
	dayLoss             = 8
	lossTime, lossPause = 9 * time.Second, 3 * time.Second
)

const (
	dayTimeout = time.Hour
	dayPoll    = 20 * time.Millisecond
)

// age gives the last member of each group the epochs, pings and host checks of one day without their pauses, and
// returns the names of those members. The daemons keep their settings. Another member of each group leaves and joins
// to cause the epochs.
func age(ctx context.Context, s service) (aged []string, err error) {
	ctx, cancel := withTimeout(ctx, dayTimeout)
	defer cancel()
	defer s.unobserved()()
	leaders, err := s.groupLeaders(ctx)
	if err != nil {
		return nil, err
	}
	work, working := errgroup.WithContext(ctx)
	c := s.lab()
	node := func(name string) *cluster.Node { return c.Nodes()[slices.Index(c.Names(), name)] }
	for _, names := range c.Groups() {
		names = cluster.Without(names, leaders...)
		member, visitor := node(names[len(names)-1]), node(names[len(names)-2])
		aged = append(aged, member.Name)
		work.Go(func() error { return causeEpochs(working, visitor, member) })
		work.Go(func() error { return causePings(working, c, member) })
	}
	if err := work.Wait(); err != nil {
		return nil, err
	}
	for _, name := range aged {
		if err := causeChecks(ctx, node(name).PID()); err != nil {
			return nil, fmt.Errorf("run the checks of %s: %w", name, err)
		}
	}
	return aged, awaitView(ctx, node(aged[0]), "the end of all findings", func(d *publish.Document) bool {
		return d.Valid && d.Findings != nil && len(d.Findings) == 0 && d.Counts[view.Alive] == len(c.Names())
	})
}

// causeEpochs makes a visitor leave and join until the member has installed the views of one day.
func causeEpochs(ctx context.Context, visitor, member *cluster.Node) error {
	for {
		stats, err := member.Client().Stats(ctx)
		if err != nil || stats.Views >= epochsPerDay {
			return err
		}
		for _, step := range leaveAndJoin {
			if err := step.apply(ctx, visitor); err != nil {
				return err
			}
		}
	}
}

// awaitView polls the view of a node until it satisfies ok.
func awaitView(ctx context.Context, n *cluster.Node, what string, ok func(*publish.Document) bool) error {
	for client := n.Client(); ; {
		d, err := client.View(ctx)
		if err == nil && ok(d) {
			return nil
		}
		if err := cmp.Or(err, cluster.Sleep(ctx, dayPoll)); err != nil {
			return fmt.Errorf("wait for %s on %s: %w", what, n.Name, err)
		}
	}
}

// causePings makes the link of a member lossy again and again, until the member has sent the pings of one day.
func causePings(ctx context.Context, c *cluster.Cluster, member *cluster.Node) error {
	for {
		sent, err := sentDatagrams(member.PID())
		if err != nil || sent >= pingsPerDay {
			return err
		}
		err = errors.Join(c.SetLoss(dayLoss, dayLoss, member.Name), cluster.Sleep(ctx, lossTime), c.Heal(member.Name), cluster.Sleep(ctx, lossPause))
		if err != nil {
			return fmt.Errorf("%s has sent only %d of %d pings: %w", member.Name, sent, pingsPerDay, err)
		}
	}
}

// sentDatagrams returns the number of UDP datagrams that sockets have sent in the network namespace of a process. On a
// member whose kernel answers the heartbeats, nearly all of them are pings.
func sentDatagrams(pid int) (sent int, err error) {
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/snmp", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(counters)) {
		var other int // OutDatagrams is the fourth column.
		if _, err := fmt.Sscanf(line, "Udp: %d %d %d %d", &other, &other, &other, &sent); err == nil {
			return sent, nil
		}
	}
	return 0, fmt.Errorf("/proc/%d/net/snmp contains no UDP counters", pid)
}

// causeChecks sends the requests of one day to the check worker of a daemon. It borrows the daemon's connection, and
// pauses the daemon meanwhile. The format of the requests is the same in all releases.
func causeChecks(ctx context.Context, daemon int) (err error) {
	worker, err := borrowWorker(daemon)
	if err != nil {
		return err
	}
	defer worker.Close()
	defer context.AfterFunc(ctx, func() { worker.Close() })()
	if err := syscall.Kill(daemon, syscall.SIGSTOP); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, syscall.Kill(daemon, syscall.SIGCONT)) }()
	type request struct{ Kind, Name, List string }
	minute := append(slices.Repeat([]request{{Kind: "disk", Name: "/"}}, 4), request{Kind: "start", List: testbridge.DefaultCheckPrograms})
	out, in := json.NewEncoder(worker), json.NewDecoder(bufio.NewReader(worker))
	for _, q := range slices.Repeat(minute, minutesPerDay) {
		var reply struct{ Error string }
		if err := cmp.Or(out.Encode(q), in.Decode(&reply)); err != nil {
			return err
		}
		if reply.Error != "" {
			return fmt.Errorf("the check %s failed: %s", q.Kind, reply.Error)
		}
	}
	return nil
}

// borrowWorker returns a copy of a daemon's connection to its check worker, which is the daemon's only socket pair.
func borrowWorker(daemon int) (net.Conn, error) {
	process, err := unix.PidfdOpen(daemon, 0)
	if err != nil {
		return nil, fmt.Errorf("open process %d: %w", daemon, err)
	}
	defer unix.Close(process)
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", daemon))
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		number, _ := strconv.Atoi(entry.Name())
		fd, err := unix.PidfdGetfd(process, number, 0)
		if err != nil {
			continue // The daemon has closed it.
		}
		if peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil && int(peer.Pid) == daemon && isUnnamed(fd) {
			file := os.NewFile(uintptr(fd), "worker")
			defer file.Close()
			return net.FileConn(file)
		}
		unix.Close(fd)
	}
	return nil, fmt.Errorf("process %d has no connection to a check worker", daemon)
}

// isUnnamed reports whether a descriptor is a Unix socket without an address.
func isUnnamed(fd int) bool {
	address, _ := unix.Getsockname(fd)
	own, isUnix := address.(*unix.SockaddrUnix)
	return isUnix && len(own.Name) <= len("@")
}
