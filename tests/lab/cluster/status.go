package cluster

import (
	"context"
	"fmt"
	"io"
	"sync"
	"text/tabwriter"
	"time"

	"rollcall/view/publish"
)

// NodeStatus combines what the lab knows about a node with what the node's daemon reports.
type NodeStatus struct {
	Name      string `json:"name"`
	Address   string `json:"address"`
	MAC       string `json:"mac"`
	Namespace string `json:"namespace"`
	Daemon    string `json:"daemon"` // Daemon is running, stopped, ended or off; see Node.Daemon.
	Link      string `json:"link"`   // Link is "open" or a list of faults.
	PID       int    `json:"pid"`    // PID is 0 if the daemon is not running.
	Socket    string `json:"socket"`
	PinDir    string `json:"pin_dir"`
	Config    string `json:"config"`
	Log       string `json:"log"`
	Role      string `json:"role,omitempty"`  // Role and the following fields are set only if the daemon answers.
	Leads     []int  `json:"leads,omitempty"` // Leads lists the levels that the node leads.
	Attach    string `json:"attach,omitempty"`
	Instance  uint32 `json:"instance"`
	Epoch     uint64 `json:"epoch"`
	Valid     bool   `json:"valid"`
}

// statusTimeout limits the wait for the daemons, some of which may be suspended.
const statusTimeout = time.Second

// Status returns the status of every node.
func (c *Cluster) Status(ctx context.Context) ([]NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	list := make([]NodeStatus, len(c.Nodes()))
	var wg sync.WaitGroup
	for i, n := range c.Nodes() {
		link, err := c.Network().Link(n.Name)
		if err != nil {
			return nil, err
		}
		s := &list[i]
		*s = NodeStatus{
			Name: n.Name, Address: n.IPv4.String(), MAC: n.MAC.String(), Namespace: n.Namespace,
			Daemon: n.Daemon(), Link: link.String(), PID: n.PID(),
			Socket: n.Socket(), PinDir: n.PinDir(), Config: n.Config(), Log: n.Log(),
		}
		wg.Go(func() {
			if d, err := n.Client().Status(ctx); err == nil {
				s.Role, s.Attach, s.Instance, s.Epoch, s.Valid = d.Role, d.Attach, d.Instance, d.Epoch, d.Valid
				s.Leads = ledLevels(d)
			}
		})
	}
	wg.Wait()
	return list, nil
}

// ledLevels returns the levels that a node leads.
func ledLevels(d *publish.StatusDocument) (levels []int) {
	if d.Role == "leader" {
		levels = append(levels, 0)
	}
	for _, p := range d.Places {
		if p.Role == "leader" {
			levels = append(levels, int(p.Level))
		}
	}
	return levels
}

// PrintStatus writes the status of the nodes as a table.
func PrintStatus(out io.Writer, list []NodeStatus) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tADDRESS\tDAEMON\tPID\tLINK\tROLE\tATTACH\tVIEW\tVALID")
	for _, s := range list {
		role, attach, view, valid := "-", "-", "-", "-"
		if s.Role != "" {
			role, attach, valid = s.Role, s.Attach, fmt.Sprint(s.Valid)
			view = fmt.Sprintf("%d.%d", s.Instance, s.Epoch)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s\n", s.Name, s.Address, s.Daemon, s.PID, s.Link, role, attach, view, valid)
	}
	return w.Flush()
}
