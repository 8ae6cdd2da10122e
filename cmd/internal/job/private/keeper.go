package private

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/interruptible"
)

const (
	// messageTimeout limits the wait for each of the wrapper's messages. The wrapper gives up much earlier.
	messageTimeout = 3 * StartTimeout
	// pulseInterval is the time between two empty lines of a keeper below ssh. sshd notices that the wrapper's host
	// has failed only if it has something to send.
	pulseInterval = time.Minute
	// keeperIDLength is the number of characters in a keeper's ID, each of which has five random bits.
	keeperIDLength = 12
)

// Keeper runs the daemon of a private cluster on one node.
type Keeper struct {
	Input   io.Reader
	Output  io.Writer
	Signals <-chan os.Signal // Signals delivers the signals of the process. Most are meant for the job's ranks.
	Node    string           // Node is Slurm's name for this node if the keeper is a step, and empty otherwise.
	// AwaitDesertion returns when the wrapper's node is lost permanently, or when its context is done. It is nil unless
	// the carrier is ssh, which would keep the input open in that case.
	AwaitDesertion func(ctx context.Context, socket, wrapperNode string, grace time.Duration)

	id string
}

// Run keeps the daemon running until the input ends, and leaves nothing behind.
func (k *Keeper) Run() {
	k.id = rand.Text()[:keeperIDLength]
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	messages := make(chan []byte, 2)
	go func() {
		defer cancel()
		for lines := newScanner(k.Input); lines.Scan(); {
			select {
			case messages <- bytes.Clone(lines.Bytes()):
			default:
			}
		}
	}()
	if err := k.negotiate(ctx, messages); err != nil && ctx.Err() == nil {
		k.send(report{State: stateFailed, Error: fmt.Sprintf("%.*s", 2*complaintMax, err)})
	}
}

func (k *Keeper) send(r report) {
	r.Keeper, r.Node = k.id, k.Node
	r.Hostname, _ = os.Hostname()    // The wrapper rejects an empty name.
	_, _ = k.Output.Write(encode(r)) // If the wrapper has exited, the input ends too.
}

func receive(ctx context.Context, messages <-chan []byte, message any) error {
	select {
	case line := <-messages:
		if !decode(line, message) {
			return errors.New("the input is not a message of rollcall run")
		}
		return nil
	case <-time.After(messageTimeout):
		return fmt.Errorf("rollcall run has sent nothing within %v", messageTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// negotiate answers the invitation, and follows the plan.
func (k *Keeper) negotiate(ctx context.Context, messages <-chan []byte) error {
	var in invitation
	if err := receive(ctx, messages, &in); err != nil {
		return err
	}
	address, err := sourceTowards(in.Anchor)
	if err != nil {
		return err
	}
	own, err := sealKEM.GenerateKey()
	if err != nil {
		return fmt.Errorf("generate the keeper's key: %w", err)
	}
	r := report{State: stateOffered, Address: address, PublicKey: own.PublicKey().Bytes()}
	r.Ports = slices.DeleteFunc(in.Ports, func(port uint16) bool { return !isFree(address, port) })
	for i, parent := range in.Parents {
		if isUsableParent(parent) {
			r.Parents = append(r.Parents, i)
			go sweep(parent)
		}
	}
	k.send(r)
	var p plan
	if err := receive(ctx, messages, &p); err != nil {
		return err
	}
	i := slices.IndexFunc(p.Members, func(m Member) bool { return m.Keeper == k.id })
	if i < 0 {
		k.send(report{State: stateUnused})
		return nil
	}
	if err := p.unseal(i, own); err != nil {
		return err
	}
	if i == 0 { // A wrapper that was killed has left its files on this node.
		defer sweep(filepath.Dir(p.Path))
	}
	return k.keep(ctx, &p, p.Members[i])
}

// keep runs the daemon until ctx is done. It fails only if the daemon cannot start.
func (k *Keeper) keep(ctx context.Context, p *plan, self Member) error {
	witness, err := reserve(self.Address, p.WitnessPort(), unix.SOCK_STREAM)
	if err != nil {
		return err
	}
	defer witness.Close()
	h, err := createHome(&p.Directory)
	if err != nil {
		return err
	}
	defer h.remove()
	if err := p.writeJobKey(); err != nil {
		return err
	}
	d, err := newDaemon(p, self, h)
	if err != nil {
		return err
	}
	// At the job's memory limit, the kernel must kill the daemon and the keeper before any rank.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)

	var supervisor sync.WaitGroup
	defer supervisor.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	starting, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	supervisor.Go(func() { d.supervise(ctx, abort) })
	failure := make(chan error, 1)
	go func() {
		if !awaitReadiness(starting, p, self) {
			failure <- context.Cause(starting)
			return
		}
		k.send(report{State: stateReady})
		debug.FreeOSMemory()
		if k.AwaitDesertion != nil {
			go k.pulse(ctx)
			k.AwaitDesertion(ctx, p.Socket(), p.Members[0].Name, p.Grace)
			cancel()
		}
	}()
	terminated, terminate := context.WithCancel(ctx)
	defer terminate()
	go func() {
		if awaitWrapperExit(ctx, p.Presence, terminated.Done()) {
			cancel()
		}
	}()
	for {
		select {
		case s := <-k.Signals:
			// Slurm sends SIGKILL next, so the files must go now. The daemon continues for the programs that have
			// already mapped its view, because they may be saving a checkpoint. It ends when the wrapper exits.
			if s == syscall.SIGTERM {
				d.retire()
				h.remove()
				terminate()
			}
		case err := <-failure:
			return err
		case <-ctx.Done():
			return nil
		}
	}
}

func (k *Keeper) pulse(ctx context.Context) {
	for interruptible.Sleep(ctx, pulseInterval) {
		_, _ = fmt.Fprintln(k.Output) // If the connection has failed, the input ends.
	}
}
