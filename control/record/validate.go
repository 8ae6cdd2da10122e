package record

import (
	"cmp"
	"fmt"
	"slices"

	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// Validate checks a record that came from the network or from disk.
func (r *InstanceRecord) Validate() error {
	if len(r.Votes) > MaxVotes {
		return fmt.Errorf("record has %d votes, at most %d are allowed", len(r.Votes), MaxVotes)
	}
	if n := max(len(r.Voters), len(r.Anchor)); n > FoundersMax {
		return fmt.Errorf("record has %d voters, at most %d are allowed", n, FoundersMax)
	}
	if len(r.Joiners) > FoundersMax {
		return fmt.Errorf("record has %d joiners, at most %d are allowed", len(r.Joiners), FoundersMax)
	}
	for i := range r.Votes {
		if n := len(r.Votes[i].Voters); n > FoundersMax {
			return fmt.Errorf("vote for instance %d has %d voters, at most %d are allowed", r.Votes[i].Instance, n, FoundersMax)
		}
	}
	return cmp.Or(r.Founders.Validate(), ValidateVMTable(r.Virtual))
}

// Validate checks a list of founders that came from the network or from disk.
func (l *FounderList) Validate() (err error) {
	if n := max(len(l.Names), len(l.Next)); n > FoundersMax {
		return fmt.Errorf("list has %d founders, at most %d are allowed", n, FoundersMax)
	}
	for _, name := range slices.Concat(l.Names, l.Next) {
		err = cmp.Or(err, rules.ValidName(name))
	}
	return err
}

// ValidateVMTable checks an encoded table of virtual clusters that came from the network or from disk. An empty
// table is valid.
func ValidateVMTable(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if len(b) > rules.VirtualMax {
		return fmt.Errorf("table of virtual clusters has %d bytes, at most %d are allowed", len(b), rules.VirtualMax)
	}
	_, err := virtual.Parse(b)
	return err
}
