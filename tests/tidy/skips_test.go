package tidy

import (
	"regexp"
	"testing"
)

// ownRootCheck matches code that skips for lack of root, or reads ROLLCALL_REQUIRE_BPF, without package must.
var ownRootCheck = regexp.MustCompile(`Gete?uid\(\) != 0.*\{\s*\w+\.Skip|Getenv\("ROLLCALL_REQUIRE_BPF"\)`)

// A test that skips by its own rule could stop running in CI unnoticed.
func TestOnlyMustSkipsForLackOfRoot(t *testing.T) {
	for _, f := range tree(t).Files {
		if found := ownRootCheck.FindString(f.Text); found != "" && f.Dir() != "tests/must" {
			t.Errorf("%s: replace %q with must.Need or must.NeedRoot", f.Path, found)
		}
	}
}
