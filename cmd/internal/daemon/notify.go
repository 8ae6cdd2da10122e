package daemon

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"rollcall/control"
)

// notifier tells the service manager how the daemon fares, where there is one. Its methods
// return at once.
type notifier struct {
	watchdog time.Duration // 0: none
	alive    chan struct{}
	status   chan string
}

func newNotifier() *notifier {
	return &notifier{watchdog: watchdog(), alive: make(chan struct{}, 1), status: make(chan string, 1)}
}

// watchdog is how long the service manager waits for a sign of life; 0: it waits for none.
func watchdog() time.Duration {
	every, err := systemd.SdWatchdogEnabled(false)
	if err != nil {
		return 0
	}
	return every
}

// run talks to the service manager until ctx ends: READY first, so the daemon must be.
func (n *notifier) run(ctx context.Context) {
	_, _ = systemd.SdNotify(false, systemd.SdNotifyReady)
	if n.watchdog > 0 { // notifyBegins may have changed it
		_, _ = systemd.SdNotify(false, fmt.Sprintf("WATCHDOG_USEC=%d", n.watchdog.Microseconds()))
	}
	for {
		select {
		case <-ctx.Done():
			_, _ = systemd.SdNotify(false, systemd.SdNotifyStopping)
			return
		case <-n.alive:
			_, _ = systemd.SdNotify(false, systemd.SdNotifyWatchdog)
		case s := <-n.status:
			_, _ = systemd.SdNotify(false, "STATUS="+s)
		}
	}
}

// tick says that the loop turns. The loop alone calls it, so that a loop that hangs is
// found out.
func (n *notifier) tick() {
	if n.watchdog == 0 {
		return
	}
	select {
	case n.alive <- struct{}{}:
	default:
	}
}

// say replaces what `systemctl status` shows. The loop alone calls it.
func (n *notifier) say(status string) {
	select {
	case <-n.status:
	default:
	}
	n.status <- status
}

// managed reports whether a service manager started the daemon, waits to hear from it, and starts it again.
func managed() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

const (
	statusMax = 1024            // bytes of a status; the service manager ignores messages that are too long
	loading   = 5 * time.Minute // that a busy node may need for the programs, as TimeoutStartSec of the unit
)

// notifyWaits says that the daemon is up, and what it waits for before it can do anything.
func notifyWaits(what string, since time.Time) {
	what = strings.ToValidUTF8(what[:min(len(what), statusMax)], "")
	_, _ = systemd.SdNotify(false, fmt.Sprintf("%s\nSTATUS=waits since %s: %s", systemd.SdNotifyReady, since.Format(time.DateTime), what))
}

// notifyBegins says that a daemon that waited does so no longer: it has no loop yet that could tell that it is alive.
func notifyBegins() {
	_, _ = systemd.SdNotify(false, fmt.Sprintf("STATUS=begins\nWATCHDOG_USEC=%d", loading.Microseconds()))
}

// notifyAlive is for a daemon that waits.
func notifyAlive() { _, _ = systemd.SdNotify(false, systemd.SdNotifyWatchdog) }

// lookDue tells, until stop, when notifyAlive is due and a look at what no event tells of.
func lookDue() (due <-chan time.Time, stop func()) {
	t := time.NewTicker(cmp.Or(watchdog(), 20*time.Second) / 2)
	return t.C, t.Stop
}

// napOf is how long this daemon sleeps at most where nothing wakes it. Then it shows that it lives, and looks at what
// no event tells of. The service manager, too, sees two signs of life before it starts another daemon.
func napOf(grace, watchdog time.Duration) time.Duration {
	if nap := control.Nap(grace); watchdog == 0 || nap < watchdog/2 {
		return nap
	}
	return watchdog / 2
}
