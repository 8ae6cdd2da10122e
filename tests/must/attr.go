package must

import "strings"

// These are the keys of the attributes through which a test informs tests/testreport, which interprets no message.
const (
	// AttrLeftOut marks a test that skips because none of its suites is selected. The value lists those suites.
	AttrLeftOut = "left-out"
	// AttrHostLacks marks a test that skips for a reason that no installation can fix. The value is the reason.
	AttrHostLacks = "host-lacks"
	// AttrRetried records an attempt that proved nothing and was repeated. The value is the reason.
	AttrRetried = "retried"
	// AttrInconclusive marks a test that skips because no attempt decided it. The value is the reason.
	AttrInconclusive = "inconclusive"
	// AttrPassedInGuest records a test that this test ran in a VM. The value is its package, a space and its name.
	AttrPassedInGuest = "passed-in-guest"
)

// oneLine makes a text fit for the value of an attribute.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
