package vms

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/labtest"
)

// typeLine opens a VM's console, types a line, and returns when the guest has echoed it. It repeats the line, because a
// kernel message may split the echo. The returned function waits for the console to close and returns the remaining
// output.
func (h *host) typeLine(machine, line string) (finish func() string) {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Context(), waitTimeout)
	read, write := io.Pipe()
	h.Cleanup(func() {
		cancel()
		read.Close()
	})
	c := h.command(ctx, labtest.Command("rollcall"), "vc", "console", machine)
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
	for output := ""; !strings.Contains(output, "heard "+line); {
		if output, err = printed.ReadString('\n'); err != nil {
			h.Fatalf("the console of %s closed without echoing %q: %v", machine, line, <-ended)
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

// TestConsole types at a VM's console. It checks that the output survives a restart of rollcall-vmd, and that the
// console closes when the VM is deleted.
func TestConsole(t *testing.T) {
	h := startHost(t)
	stopVMD := h.startVMD()
	h.rollcall("vc", "create", "mpi", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	h.awaitCluster("the VM's own daemon has a view", "mpi", hasViewOf(1))
	finish := h.typeLine("mpi1", "first")
	stopVMD()
	if output := finish(); !strings.Contains(output, "has closed") {
		t.Errorf("unexpected console output after rollcall-vmd stopped: %q", output)
	}
	h.startVMD()
	h.poll("the console log is available again", func() string {
		output, err := h.run(labtest.Command("rollcall"), "vc", "console", "mpi1", "--log")
		if err != nil || !strings.Contains(output, "heard first") {
			return output
		}
		return ""
	})
	finish = h.typeLine("mpi1", "second")
	h.typeLine("mpi1", "third")
	if output := h.rollcall("vc", "console", "mpi1", "--log"); !strings.Contains(output, "heard second") || !strings.Contains(output, "heard third") {
		t.Errorf("the console log lacks the typed lines: %q", output)
	}
	h.rollcall("vc", "delete", "mpi")
	if output := finish(); !strings.Contains(output, "heard third") || !strings.Contains(output, "has closed") {
		t.Errorf("unexpected console output until the VM was deleted: %q", output)
	}
	h.awaitCleanup()
}
