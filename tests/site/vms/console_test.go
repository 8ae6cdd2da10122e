package vms

import (
	"bufio"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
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

// startConsoleHost starts a lab in which n02 runs the VM db1 from the given boot sector. Commands run on n01.
func startConsoleHost(t *testing.T, code string) *host {
	h := startLabWithoutImages(t, cluster.Options{Nodes: 2, VMHosts: []string{"n02"}})
	h.must(os.WriteFile(filepath.Join(h.images, "guest"), bootImage(code), 0o644))
	h.startVMD("n02")
	h.rollcall("vc", "create", "db", "--image", "guest", "--memory", "32M")
	return h
}

// expectNotInStatus checks that no node shows text in the status, which every user can read.
func (h *host) expectNotInStatus(text string) {
	h.Helper()
	for _, n := range h.lab.Nodes() {
		status := runOn(h.T, h.lab, n.Name, "rollcall vc show db -o json; rollcall status -o json; rollcall events -o json; true")
		if strings.Contains(status, text) || !strings.Contains(status, `"db1"`) {
			h.Errorf("%s shows %q, or lacks the VM: %s", n.Name, text, status)
		}
	}
}

func TestStatusShowsNoConsoleOutput(t *testing.T) {
	h := startConsoleHost(t, bootCounter)
	h.awaitOutput("db", "boot 1")
	h.awaitCluster("the status names the console", "db", func(c *publish.VirtualCluster) bool {
		return strings.Contains(c.Machines[0].Why, "see rollcall vc console")
	})
	h.expectNotInStatus("boot 1")
}

func TestConsoleOfFailedVM(t *testing.T) {
	h := startConsoleHost(t, rebootLoader)
	h.awaitCluster("the VM has exited, and its output can be read", "db", func(c *publish.VirtualCluster) bool {
		m := c.Machines[0]
		return strings.Contains(m.Why, "see rollcall vc console db1 --log") && strings.Contains(h.outputOf("db1"), "no system here")
	})
	h.expectNotInStatus("no system here")
}
