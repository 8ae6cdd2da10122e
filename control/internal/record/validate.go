package record

import (
	"fmt"

	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// Validate reports what is wrong with a record that came from outside or from disk.
func (r *InstanceRecord) Validate() error {
	if len(r.Votes) > MaxVotes {
		return fmt.Errorf("record of %d votes, at most %d", len(r.Votes), MaxVotes)
	}
	if len(r.Voters) > FoundersMax {
		return fmt.Errorf("record of %d voters, at most %d", len(r.Voters), FoundersMax)
	}
	if len(r.Joiners) > FoundersMax {
		return fmt.Errorf("record of %d joiners, at most %d", len(r.Joiners), FoundersMax)
	}
	for i := range r.Votes {
		if n := len(r.Votes[i].Voters); n > FoundersMax {
			return fmt.Errorf("vote for instance %d of %d voters, at most %d", r.Votes[i].Instance, n, FoundersMax)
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
		return fmt.Errorf("table of virtual clusters of %d bytes, at most %d", len(b), rules.VirtualMax)
	}
	_, err := virtual.Parse(b)
	return err
}
