package vms

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestPausedVMStaysInView pauses a VM for longer than its virtual cluster's failure timeout. The VM must stay in the
// view as frozen, and be alive again after it resumes.
func TestPausedVMStaysInView(t *testing.T) {
	h := startHost(t)
	h.startVMD()
	h.rollcall("vc", "create", "mpi", "--count", "2", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	cluster := h.awaitCluster("both VMs are in one view", "mpi", hasViewOf(2))
	before := h.guestView(&cluster.Machines[0])
	witness, paused := &cluster.Machines[0], &cluster.Machines[1]
	// In a group of two, only the member with the lower slot has a quorum by itself.
	if before.Members[0].Slot > before.Members[1].Slot {
		witness, paused = paused, witness
	}

	h.runQMP(paused, "stop")
	shows := func(state view.State) func() string {
		return func() string {
			d := h.guestView(witness)
			if d.Epoch != before.Epoch {
				h.Fatalf("the epoch changed to %d from %d: %+v", d.Epoch, before.Epoch, d.Members)
			}
			for _, m := range d.Members {
				if m.Name == paused.Name && m.State == state && d.Valid {
					return ""
				}
			}
			return fmt.Sprintf("valid: %v, %+v", d.Valid, d.Counts)
		}
	}
	h.poll("the other VM shows it as frozen", shows(view.Frozen))
	const rounds, interval = 5, 100 * time.Millisecond
	since := time.Now()
	h.poll("the VM is still frozen after the failure timeout", func() string {
		if time.Since(since) < 5*rounds*interval {
			return "too early"
		}
		return shows(view.Frozen)()
	})
	h.awaitCluster("the host reports the VM as paused", "mpi", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State != c.Machines[1].State && strings.Contains(h.rollcall("vc", "show", "mpi"), " paused ")
	})

	h.runQMP(paused, "cont")
	h.poll("the VM is alive again", shows(view.Alive))
	h.rollcall("vc", "delete", "mpi")
	h.awaitCleanup()
}

// guestView fetches the view from the daemon inside a VM.
func (h *host) guestView(m *publish.VirtualMachine) (d publish.Document) {
	h.Helper()
	at, _, _ := strings.Cut(m.Address, "/")
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (c net.Conn, err error) {
			err = h.Inside(h.name, func() (err error) {
				c, err = net.DialTimeout("tcp", at+":7747", 10*time.Second)
				return err
			})
			return c, err
		},
	}}
	h.poll("the daemon in "+m.Name+" answers", func() string {
		answer, err := client.Get("http://" + m.Name + "/v1/view")
		if err != nil {
			return err.Error()
		}
		defer answer.Body.Close()
		if err := json.NewDecoder(answer.Body).Decode(&d); err != nil {
			return err.Error()
		}
		return ""
	})
	return d
}

// runQMP sends a command to the operator's QMP socket of a VM.
func (h *host) runQMP(m *publish.VirtualMachine, command string) {
	h.Helper()
	c, err := net.Dial("unix", filepath.Join(h.dir, "vmd", fmt.Sprintf("%s.%d", m.Name, m.ID), testbridge.QEMUOperatorFile))
	h.must(err)
	defer c.Close()
	output := json.NewDecoder(c)
	for _, line := range []string{"", "qmp_capabilities", command} {
		if line != "" {
			fmt.Fprintf(c, "{\"execute\": %q}\n", line)
		}
		var answer struct{ Error any }
		if h.must(output.Decode(&answer)); answer.Error != nil {
			h.Fatalf("%s: %v", line, answer.Error)
		}
	}
}
