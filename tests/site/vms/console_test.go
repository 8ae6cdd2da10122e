package vms

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"
	"time"
)

// types types a line at a machine's console, and returns when the machine has repeated it. It types it again if the
// kernel has said something in the middle of that. Over gives the rest that is said until the console ends.
func (h *host) types(machine, line string) (over func() string) {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Context(), patience)
	read, write := io.Pipe()
	h.Cleanup(func() {
		cancel()
		read.Close()
	})
	c := h.command(ctx, built+"/rollcall", "vc", "console", machine)
	typed, err := c.StdinPipe()
	h.must(err)
	c.Stdout, c.Stderr = write, write
	h.must(h.Start(h.name, c))
	ended := make(chan error, 1)
	go func() {
		ended <- c.Wait()
		write.Close()
	}()
	heard := make(chan struct{})
	defer close(heard)
	go func() {
		for err := error(nil); err == nil; {
			_, err = io.WriteString(typed, line+"\n")
			select {
			case <-heard:
				return
			case <-time.After(10 * time.Second):
			}
		}
	}()
	printed := bufio.NewReader(read)
	for said := ""; !strings.Contains(said, "heard "+line); {
		if said, err = printed.ReadString('\n'); err != nil {
			h.Fatalf("the console of %s has ended, and did not say %q: %v", machine, line, <-ended)
		}
	}
	return func() string {
		h.Helper()
		rest, err := io.ReadAll(printed)
		h.must(err)
		h.must(<-ended)
		return string(rest)
	}
}

// TestConsole types at a machine's console. What it printed is known afterwards, also when rollcall-vmd was restarted
// meanwhile; and the console ends with the machine.
func TestConsole(t *testing.T) {
	h := stand(t)
	endHands := h.beginHands()
	h.rollcall("vc", "create", "mpi", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	h.awaits("the machine's own daemon has a view", "mpi", agree(1))
	over := h.types("mpi1", "first")
	endHands()
	if said := over(); !strings.Contains(said, "has closed") {
		t.Errorf("without rollcall-vmd the console says %q", said)
	}
	h.beginHands()
	h.until("consoles are back", func() string {
		if said, err := h.run(built+"/rollcall", "vc", "console", "mpi1", "--log"); err != nil || !strings.Contains(said, "heard first") {
			return said
		}
		return ""
	})
	over = h.types("mpi1", "second")
	h.types("mpi1", "third")
	if said := h.rollcall("vc", "console", "mpi1", "--log"); !strings.Contains(said, "heard second") || !strings.Contains(said, "heard third") {
		t.Errorf("the machine said %q", said)
	}
	h.rollcall("vc", "delete", "mpi")
	if said := over(); !strings.Contains(said, "heard third") || !strings.Contains(said, "has closed") {
		t.Errorf("until the machine's end the console says %q", said)
	}
	h.gone()
}
