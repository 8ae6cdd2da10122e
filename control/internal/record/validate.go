package record

import (
	"fmt"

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
	return ValidateVMTable(r.Virtual)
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
