package virtual

import "testing"

// TestUnlistedHostKeepsReleasedValue checks that the value that released daemons send is recognized and is not
// displayed.
func TestUnlistedHostKeepsReleasedValue(t *testing.T) {
	const released = "it is not among the hosts of [virtual] any more"
	if o := (Command{Kind: CommandAway, Why: released}); !o.HostIsUnlisted() {
		t.Errorf("NotNamed is %q, but released daemons send %q", NotNamed, released)
	}
	if f := (Failure{Why: released}); f.Reason() == released {
		t.Error("Reason returns the wire value")
	}
}
