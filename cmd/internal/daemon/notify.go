package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"rollcall/cmd/internal/host/sdnotify"
	"rollcall/control/protocol"
)

// notifier sends readiness, status and watchdog notifications to systemd, if systemd started the daemon. Only run
// blocks.
type notifier struct {
	watchdog time.Duration // the watchdog timeout; 0 if disabled
	alive    chan struct{}
	status   chan string
}

func newNotifier() *notifier {
	return &notifier{watchdog: watchdog(), alive: make(chan struct{}, 1), status: make(chan string, 1)}
}

// watchdog returns systemd's watchdog timeout, or 0 if the watchdog is disabled.
func watchdog() time.Duration {
	every, err := systemd.SdWatchdogEnabled(false)
	if err != nil {
		return 0
	}
	return every
}

// notifyTimeout limits the wait for a service manager whose queue is full.
const notifyTimeout = 2 * time.Second

// notify sends a notification, or drops it after notifyTimeout, because the daemon must work even if systemd hangs.
func notify(state string) { _ = sdnotify.Send(state, notifyTimeout) }

// notifyUntilSent sends a notification that must not be lost. It waits for a busy service manager until ctx ends.
func notifyUntilSent(ctx context.Context, state string) {
	for errors.Is(sdnotify.Send(state, notifyTimeout), os.ErrDeadlineExceeded) && ctx.Err() == nil {
	}
}

// run sends notifications until ctx ends. It starts with READY, so the daemon must be ready when run is called.
func (n *notifier) run(ctx context.Context) {
	notifyUntilSent(ctx, systemd.SdNotifyReady)
	if n.watchdog > 0 { // Restore the timeout that notifyStarting may have raised.
		notifyUntilSent(ctx, fmt.Sprintf("WATCHDOG_USEC=%d", n.watchdog.Microseconds()))
	}
	for {
		select {
		case <-ctx.Done():
			notify(systemd.SdNotifyStopping)
			return
		case <-n.alive:
			notify(systemd.SdNotifyWatchdog)
		case s := <-n.status:
			notifyUntilSent(ctx, "STATUS="+s)
		}
	}
}

// tick feeds the watchdog. Only the loop may call it, so that systemd detects a hung loop.
func (n *notifier) tick() {
	if n.watchdog == 0 {
		return
	}
	select {
	case n.alive <- struct{}{}:
	default:
	}
}

// setStatus replaces the text that `systemctl status` shows. Only the loop may call it.
func (n *notifier) setStatus(status string) {
	select {
	case <-n.status:
	default:
	}
	n.status <- status
}

// isService reports whether a service manager started the daemon and expects notifications.
func isService() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

const (
	// statusMax is the maximum length of a status in bytes. systemd ignores longer messages.
	statusMax = 1024
	// loadTimeout is the time that a busy node may need to load the BPF programs. It equals the unit's TimeoutStartSec.
	loadTimeout = 5 * time.Minute
)

// notifyWaiting reports the daemon as ready, with a status that says what it is waiting for.
func notifyWaiting(what string, since time.Time) {
	what = strings.ToValidUTF8(what[:min(len(what), statusMax)], "")
	notify(fmt.Sprintf("%s\nSTATUS=waiting since %s: %s", systemd.SdNotifyReady, since.Format(time.DateTime), what))
}

// notifyStarting reports that the wait is over. It also extends the watchdog timeout, because the loop, which feeds the
// watchdog, is not running yet.
func notifyStarting() {
	notify(fmt.Sprintf("STATUS=starting\nWATCHDOG_USEC=%d", loadTimeout.Microseconds()))
}

// notifyAlive feeds the watchdog while the daemon waits to start.
func notifyAlive() { notify(systemd.SdNotifyWatchdog) }

// startupTicker returns a ticker for a daemon that waits to start. On each tick the daemon must feed the watchdog, and
// retry in case of a change that causes no event.
func startupTicker() (due <-chan time.Time, stop func()) {
	t := time.NewTicker(cmp.Or(watchdog(), 20*time.Second) / 2)
	return t.C, t.Stop
}

// maxSleepFor returns the longest time that an idle loop may sleep. After that it must show that it is alive, and poll
// for changes that cause no event. The result is at most half of the watchdog timeout.
func maxSleepFor(grace, watchdog time.Duration) time.Duration {
	if sleep := protocol.MaxSleep(grace); watchdog == 0 || sleep < watchdog/2 {
		return sleep
	}
	return watchdog / 2
}
