package healthcli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/health/ping"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// These are the limits of one run of rollcall ping.
const (
	pingCountMax    = 100_000
	pingIntervalMin = time.Millisecond
	pingDurationMax = 10 * time.Minute
)

// pingFlags are the flags of rollcall ping.
type pingFlags struct {
	config   string
	count    int
	interval time.Duration
	maxLoss  float64 // maxLoss is a percentage.
}

// pingReport is the JSON output of rollcall ping.
type pingReport struct {
	Rails []pingRail `json:"rails"`
}

// pingRail is the result for one rail. The round-trip times are 0 if no reply came.
type pingRail struct {
	Interface    string  `json:"interface"`
	Peer         string  `json:"peer"`
	Transport    string  `json:"transport"`   // Transport is udp or ether.
	AnsweredBy   string  `json:"answered_by"` // AnsweredBy is kernel, socket, both or none.
	DaemonExited bool    `json:"daemon_exited"`
	Sent         int     `json:"sent"`
	Received     int     `json:"received"`
	LossPercent  float64 `json:"loss_percent"`
	MinNS        int64   `json:"rtt_min_ns"`
	MedianNS     int64   `json:"rtt_median_ns"`
	P99NS        int64   `json:"rtt_p99_ns"`
	MaxNS        int64   `json:"rtt_max_ns"`
	SendError    string  `json:"send_error,omitempty"`
}

func (a *app) pingCommand() *cobra.Command {
	var f pingFlags
	c := &cobra.Command{
		Use:   "ping NODE | ADDRESS...",
		Short: "Test the heartbeat path to another host",
		Long: `Send signed test frames to another host on each rail, and show the round-trip times, the
losses, and whether the host's kernel or its daemon's socket answered. The frames take the path
of heartbeats, but change nothing in the cluster.

rollcalld must have been started on the other host with the same key. No cluster needs to have
formed, and this host needs only the configuration and the key, so run the command as root.

A node of this host's group is tested on all its rails. Otherwise give one host name, IP address
or MAC address for each rail, in the order of the configured interfaces.

The exit code is 4 if a rail gets no reply. It is 1 if a rail loses more than --max-loss, or if
a socket answers although the configuration does not say attach = "socket".`,
		Example:           "  rollcall ping cn002\n  rollcall ping 10.1.0.2 10.2.0.2 --count 6000 -o json",
		Args:              command.Arguments(1, rules.RailsMax),
		ValidArgsFunction: command.Positional(a.CompleteNode),
		PreRunE:           a.NoNodeset,
		RunE: func(c *cobra.Command, args []string) error {
			if err := f.check(); err != nil {
				return err
			}
			ctx, cancel := a.WithOptionalTimeout(c.Context())
			defer cancel()
			return a.ping(ctx, f, c.Flags().Changed("socket"), args)
		},
	}
	c.Flags().StringVar(&f.config, "config", a.ConfigPath(), "the daemon's configuration `FILE`; overrides ROLLCALL_CONFIG")
	c.Flags().IntVarP(&f.count, "count", "c", 100, "`NUMBER` of frames to send on each rail")
	c.Flags().DurationVarP(&f.interval, "interval", "i", 10*time.Millisecond, "`DURATION` between two frames")
	c.Flags().Float64Var(&f.maxLoss, "max-loss", 0, "highest loss that counts as success, in `PERCENT`")
	command.CompleteFlag(c, "config", command.Files)
	return c
}

func (f *pingFlags) check() error {
	switch {
	case f.count < 1 || f.count > pingCountMax:
		return fmt.Errorf("--count %d: must be 1 to %d", f.count, pingCountMax)
	case f.interval < pingIntervalMin:
		return fmt.Errorf("--interval %v: must be at least %v", f.interval, pingIntervalMin)
	case f.interval > pingDurationMax/time.Duration(f.count):
		return fmt.Errorf("--count %d and --interval %v: a run must not take longer than %v", f.count, f.interval, pingDurationMax)
	case !(f.maxLoss >= 0 && f.maxLoss <= 100):
		return fmt.Errorf("--max-loss %v: must be 0 to 100", f.maxLoss)
	}
	return nil
}

func (a *app) ping(ctx context.Context, f pingFlags, socketGiven bool, peers []string) error {
	c, err := command.Interruptible(ctx, func() (*config.Config, error) { return config.Load(f.config, nil) })
	if err != nil {
		return err
	}
	opt, err := pingOptions(c)
	if err != nil {
		return err
	}
	paths, err := a.pingPaths(ctx, c, &opt, publish.NewClient(a.DaemonSocket(socketGiven, c)), peers)
	if err != nil {
		return err
	}
	report := pingReport{Rails: make([]pingRail, len(paths))}
	var rails errgroup.Group
	for i, path := range paths {
		rails.Go(func() error {
			result, err := ping.Run(ctx, opt, path, f.count, f.interval)
			report.Rails[i] = newPingRail(c.Interfaces[path.Rail], path, &result)
			return err
		})
	}
	if err := rails.Wait(); err != nil {
		return fmt.Errorf("ping %s: %w", peers[0], err)
	}
	if err := a.showPing(&report); err != nil {
		return err
	}
	var failures []error
	for _, r := range report.Rails {
		failures = append(failures, r.judge(f.maxLoss, c.Attach == plane.AttachSocket))
	}
	return errors.Join(failures...)
}

func newPingRail(name string, path ping.Path, result *ping.Result) pingRail {
	r := pingRail{
		Interface: name, Peer: path.IP.String(), Transport: plane.TransportUDP, DaemonExited: result.DaemonExited,
		Sent: result.Sent, Received: len(result.RoundTrips),
		MinNS: int64(result.Percentile(0)), MedianNS: int64(result.Percentile(50)),
		P99NS: int64(result.Percentile(99)), MaxNS: int64(result.Percentile(100)),
	}
	r.LossPercent = 100 * float64(r.Sent-r.Received) / float64(max(r.Sent, 1))
	if path.MAC != [6]byte{} {
		r.Peer, r.Transport = net.HardwareAddr(path.MAC[:]).String(), plane.TransportEther
	}
	if result.SendError != nil {
		r.SendError = result.SendError.Error()
	}
	switch {
	case r.Received == 0:
		r.AnsweredBy = "none"
	case result.ByKernel == r.Received:
		r.AnsweredBy = "kernel"
	case result.ByKernel == 0:
		r.AnsweredBy = "socket"
	default:
		r.AnsweredBy = "both"
	}
	return r
}

// errNoReply means that a rail got no reply to any ping.
var errNoReply = &command.CodedError{Code: command.ExitTimeout, Text: "no reply"}

// judge returns an error if the rail failed the test.
func (r *pingRail) judge(maxLoss float64, socketIsMeant bool) error {
	switch {
	case r.Received == 0 && r.SendError != "":
		return fmt.Errorf("%w from %s on %s: sending failed: %s", errNoReply, r.Peer, r.Interface, r.SendError)
	case r.Received == 0:
		return fmt.Errorf("%w from %s on %s: check the link and the firewall, and that the peer has started a rollcalld that answers pings, "+
			"with the same key and port; `rollcall stats` there counts the frames that it refused", errNoReply, r.Peer, r.Interface)
	case r.LossPercent > maxLoss:
		return fmt.Errorf("%d of %d frames to %s on %s got no reply", r.Sent-r.Received, r.Sent, r.Peer, r.Interface)
	case r.AnsweredBy != "kernel" && !socketIsMeant:
		return fmt.Errorf("the daemon at %s answered on %s instead of its kernel; run `rollcall doctor` there to see why", r.Peer, r.Interface)
	}
	return nil
}

func (a *app) showPing(report *pingReport) error {
	if a.Output == command.OutputJSON {
		return a.JSON(report)
	}
	var rows [][]string
	for _, r := range report.Rails {
		by := r.AnsweredBy
		if r.DaemonExited {
			by += " (daemon exited)"
		}
		row := []string{r.Interface, r.Peer, by, strconv.Itoa(r.Sent), fmt.Sprintf("%d (%.1f%%)", r.Sent-r.Received, r.LossPercent)}
		for _, ns := range []int64{r.MinNS, r.MedianNS, r.P99NS, r.MaxNS} {
			text := "-"
			if r.Received > 0 {
				text = time.Duration(ns).Round(time.Microsecond).String()
			}
			row = append(row, text)
		}
		rows = append(rows, row)
	}
	return a.Rows([]string{"INTERFACE", "PEER", "ANSWERED BY", "SENT", "LOST", "MIN", "MEDIAN", "P99", "MAX"}, rows)
}
