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

// TestMachinePaused pauses a machine for longer than its virtual cluster waits for one that is silent. It stays in the
// view, as frozen, and goes on.
func TestMachinePaused(t *testing.T) {
	h := stand(t)
	h.beginHands()
	h.rollcall("vc", "create", "mpi", "--count", "2", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	cluster := h.awaits("both machines are in one view", "mpi", agree(2))
	before := h.asks(&cluster.Machines[0])
	witness, paused := &cluster.Machines[0], &cluster.Machines[1]
	if before.Members[0].Slot > before.Members[1].Slot { // of two, the one in the first slot goes on alone
		witness, paused = paused, witness
	}

	h.orders(paused, "stop")
	shows := func(state view.State) func() string {
		return func() string {
			d := h.asks(witness)
			if d.Epoch != before.Epoch {
				h.Fatalf("epoch %d, was %d: %+v", d.Epoch, before.Epoch, d.Members)
			}
			for _, m := range d.Members {
				if m.Name == paused.Name && m.State == state && d.Valid {
					return ""
				}
			}
			return fmt.Sprintf("valid: %v, %+v", d.Valid, d.Counts)
		}
	}
	h.until("the other shows it as frozen", shows(view.Frozen))
	const rounds, interval = 5, 100 * time.Millisecond
	since := time.Now()
	h.until("it still does when it would have removed who is silent", func() string {
		if time.Since(since) < 5*rounds*interval {
			return "too early"
		}
		return shows(view.Frozen)()
	})
	h.awaits("its host says so", "mpi", func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State != c.Machines[1].State && strings.Contains(h.rollcall("vc", "show", "mpi"), " paused ")
	})

	h.orders(paused, "cont")
	h.until("it goes on", shows(view.Alive))
	h.rollcall("vc", "delete", "mpi")
	h.gone()
}

// asks asks the daemon in a machine for its view.
func (h *host) asks(m *publish.VirtualMachine) (d publish.Document) {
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
	h.until("the daemon in "+m.Name+" answers", func() string {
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

// orders gives qemu an order, as an operator does.
func (h *host) orders(m *publish.VirtualMachine, command string) {
	h.Helper()
	c, err := net.Dial("unix", filepath.Join(h.dir, "vmd", fmt.Sprintf("%s.%d", m.Name, m.ID), testbridge.QEMUOperatorFile))
	h.must(err)
	defer c.Close()
	said := json.NewDecoder(c)
	for _, line := range []string{"", "qmp_capabilities", command} {
		if line != "" {
			fmt.Fprintf(c, "{\"execute\": %q}\n", line)
		}
		var answer struct{ Error any }
		if h.must(said.Decode(&answer)); answer.Error != nil {
			h.Fatalf("%s: %v", line, answer.Error)
		}
	}
}
