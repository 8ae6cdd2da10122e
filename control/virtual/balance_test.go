package virtual

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// TestBalancingConverges checks that moves chosen by Better terminate after hosts have rejoined, and leave each cluster
// and the total evenly spread. No VM may lose its standby host, and a move in progress must not be requested again.
func TestBalancingConverges(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		hosts := hostsOf(3+r.IntN(5), 8, 24, 64<<30)
		table := new(Table)
		for i := range 1 + r.IntN(3) {
			table = mustApply(t, table, Command{Kind: CommandCreate, Spec: spec(fmt.Sprintf("vc%c", 'a'+i), 1+r.IntN(2*len(hosts)))})
		}
		table = table.Place(hosts)
		gone := 1 + r.IntN(2)
		for i := range gone {
			hosts[i].Incarnation += 100
		}
		table = table.Place(hosts[gone:]).Place(hosts)
		for _, h := range hosts {
			for i := range table.Clusters {
				table = mustApply(t, table, Command{Kind: CommandRun, Names: table.Clusters[i].Name, Host: h.Name, Version: h.Incarnation})
			}
		}
		withoutStandby := func() (n int) {
			for _, c := range table.Clusters {
				for _, m := range c.Machines {
					if m.Next == "" {
						n++
					}
				}
			}
			return n
		}
		for moves, before := 0, withoutStandby(); ; moves++ {
			o := firstBetter(table, hosts)
			if o == nil {
				break
			}
			moving := mustApply(t, table, *o).Place(hosts)
			if err := table.Unneeded(o, hosts); err != nil || moving.Unneeded(o, hosts) == nil || moves > 100 {
				t.Fatalf("seed %d: after %d moves, Unneeded(%+v) is %v before the order and %v after it",
					seed, moves, o, err, moving.Unneeded(o, hosts))
			}
			_, m := moving.Machine(o.Names)
			if table = mustApply(t, moving, Command{
				Kind: CommandMoved, Names: o.Names, Host: o.Host, Version: m.Since,
			}).Place(hosts); withoutStandby() > before {
				t.Fatalf("seed %d: %+v cost %d VMs their standby host", seed, o, withoutStandby()-before)
			}
			if _, m := table.Machine(o.Names); m.Host != o.To {
				t.Fatalf("seed %d: after %+v, the VM is on %s", seed, o, m.Host)
			}
		}
		all := map[string]int{}
		for _, c := range table.Clusters {
			here := map[string]int{}
			for _, m := range c.Machines {
				here[m.Host]++
				all[m.Host]++
			}
			expectEven(t, seed, c.Name, hosts, here)
		}
		expectEven(t, seed, "all", hosts, all)
	}
}

// firstBetter returns the balancing order for the first VM that has a better host, or nil.
func firstBetter(table *Table, hosts []Host) *Command {
	for _, c := range table.Clusters {
		for i := range c.Machines {
			m := &c.Machines[i]
			if to := table.Better(c.MachineName(m), hosts); to != "" {
				return &Command{Kind: CommandMove, Names: c.MachineName(m), Host: m.Host, To: to}
			}
		}
	}
	return nil
}

func expectEven(t *testing.T, seed uint64, what string, hosts []Host, here map[string]int) {
	t.Helper()
	least, most := here[hosts[0].Name], 0
	for _, h := range hosts {
		least, most = min(least, here[h.Name]), max(most, here[h.Name])
	}
	if most-least > 1 {
		t.Errorf("seed %d: %s is unevenly spread: %v", seed, what, here)
	}
}
