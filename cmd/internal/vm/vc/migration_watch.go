package vc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/cli/command"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

const (
	// progressInterval is the time between two progress lines for a VM whose phase has not changed.
	progressInterval = 5 * time.Second
	// idleLimit is how long a command waits for VMs while none of them is migrating.
	idleLimit = 90 * time.Second
	// cancelTimeout is how long a command waits for canceled migrations to end.
	cancelTimeout = 20 * time.Second
)

// errGuestLost means that a guest lost its memory while a command waited for its migration.
var errGuestLost = &command.CodedError{Code: command.ExitGuestLost, Text: "did not keep running"}

// migrationWatch polls the VMs that a command migrates, prints their progress, and collects their outcomes.
type migrationWatch struct {
	app *app
	// selects reports whether the command applies to a VM.
	selects func(*publish.VirtualCluster, *publish.VirtualMachine) bool
	// isGoal reports whether a VM that began on the host origin is where the command wants it.
	isGoal func(origin, host string) bool
	// destination is the host to which the VMs should move. It is empty if the cluster chooses the hosts.
	destination string
	// retried is set if the cluster starts and repeats the migrations by itself, as in a drain. A VM that is not
	// migrating then stays only if its host reports a reason.
	retried bool

	vms []*watchedVM
}

// begin records the state of the VMs before the command changes it.
func (w *migrationWatch) begin(ctx context.Context) (*publish.VirtualDocument, error) {
	ctx, cancel := context.WithTimeout(ctx, vmRequestTimeout)
	defer cancel()
	d, err := w.app.Client().Virtual(ctx)
	if err == nil {
		w.addSelected(d)
	}
	return d, err
}

// addSelected starts to watch the selected VMs that are not watched yet.
func (w *migrationWatch) addSelected(d *publish.VirtualDocument) {
	for i := range d.Clusters {
		c := &d.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			if w.selects(c, m) && !slices.ContainsFunc(w.vms, func(v *watchedVM) bool { return v.before.ID == m.ID }) {
				w.vms = append(w.vms, newWatchedVM(m))
			}
		}
	}
}

// follow waits until every VM has an outcome. It returns an error only if it stops waiting earlier.
func (w *migrationWatch) follow(ctx context.Context) error {
	ctx, cancel := w.app.WithOptionalTimeout(ctx)
	defer cancel()
	lastActive := time.Now()
	err := w.poll(ctx, func() error {
		if len(w.migrating()) > 0 {
			lastActive = time.Now()
		} else if time.Since(lastActive) > idleLimit {
			return fmt.Errorf("no migration has made progress for %v", idleLimit)
		}
		return nil
	})
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, publish.ErrTimeout) {
		return fmt.Errorf("%w after %v", publish.ErrTimeout, w.app.Timeout)
	}
	return err
}

// cancel cancels the migrations that are running, and waits until they have ended. It repeats the request, because the
// daemon ignores a migration on which the source has not reported yet.
func (w *migrationWatch) cancel(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()
	w.retried = false
	if pending := w.namesWith(vmPending); len(pending) > 0 {
		w.app.Note("canceling the migration of %s", hostlist.Fold(pending))
	}
	err := w.poll(ctx, func() error {
		if names := w.migrating(); len(names) > 0 {
			return w.app.Client().Provide(ctx, publish.VirtualOrder{Kind: "cancel", Names: hostlist.Fold(names)})
		}
		return nil
	})
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, publish.ErrTimeout) {
		return fmt.Errorf("%w after %v: the migrations have not ended yet and may still complete", publish.ErrTimeout, cancelTimeout)
	}
	if err != nil {
		return fmt.Errorf("failed to cancel, so the migrations continue: %w", err)
	}
	return nil
}

// poll updates the VMs until none is pending. It calls each after every update that leaves a VM pending.
func (w *migrationWatch) poll(ctx context.Context, each func() error) error {
	for {
		d, err := w.app.Client().Virtual(ctx)
		if err != nil && !command.IsThrottled(err) {
			return err
		}
		if err == nil && !d.Outdated {
			w.update(d)
		}
		if len(w.namesWith(vmPending)) == 0 {
			return nil
		}
		if err := each(); err != nil {
			return err
		}
		select {
		case <-time.After(command.RefreshInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// update judges each VM that has no final outcome by a new document, and prints what has changed.
func (w *migrationWatch) update(d *publish.VirtualDocument) {
	if w.retried {
		w.addSelected(d) // A VM may have arrived just before the drain took effect.
	}
	for _, v := range w.vms {
		if v.verdict == vmArrived || v.verdict == vmLost {
			continue
		}
		if _, v.now = findVM(d, v.before.Name); v.now != nil && v.now.ID != v.before.ID {
			v.now = nil
		}
		v.setVerdict(w.judge(v, d))
		switch {
		case v.verdict == vmArrived:
			w.app.Note("%s is on %s, and its guest was not restarted", v.before.Name, v.now.Host)
		case v.verdict == vmPending && v.now.Moving:
			w.printProgress(v)
		}
	}
}

// printProgress prints a line if the migration has entered another phase, or if progressInterval has passed.
func (w *migrationWatch) printProgress(v *watchedVM) {
	step, details := v.progress()
	if step != v.printed || time.Since(v.printedAt) >= progressInterval {
		v.printed, v.printedAt = step, time.Now()
		w.app.Note("%s: %s%s", v.before.Name, step, details)
	}
}

// namesWith returns the names of the VMs with the given verdict.
func (w *migrationWatch) namesWith(verdict vmVerdict) (names []string) {
	for _, v := range w.vms {
		if v.verdict == verdict {
			names = append(names, v.before.Name)
		}
	}
	return names
}

// migrating returns the names of the VMs whose hosts are responding and migrating them.
func (w *migrationWatch) migrating() (names []string) {
	for _, v := range w.vms {
		if v.verdict == vmPending && v.now.Moving && v.now.State != publish.MachineUnknown {
			names = append(names, v.before.Name)
		}
	}
	return names
}

// result returns the command's error. It consists of ended, which is the reason why the command stopped waiting, if
// any, and one line for each VM that has not arrived.
func (w *migrationWatch) result(ended error) error {
	for _, v := range w.vms {
		switch v.verdict {
		case vmLost:
			ended = errors.Join(ended, fmt.Errorf("%s %w: %s", v.before.Name, errGuestLost, v.why))
		case vmStays:
			ended = errors.Join(ended, fmt.Errorf("%s stays on %s: %s", v.before.Name, v.now.Host, v.why))
		case vmPending:
			ended = errors.Join(ended, fmt.Errorf("%s is still on %s: %s", v.before.Name, command.Dash(v.now.Host), v.why))
		}
	}
	return ended
}
