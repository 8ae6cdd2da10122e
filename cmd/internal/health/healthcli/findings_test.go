package healthcli

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/view/publish"
)

func TestBlockedFindingsAreListedAndFail(t *testing.T) {
	f := clitest.Start(t)
	f.BlockedBy = "cn001"
	f.Set(func(d *publish.Document) {
		d.SetFindings([]publish.Finding{{Code: publish.CodeNoTCP, Scope: publish.ScopeNode, Nodes: []string{"cn001"}}})
	})
	r := invoke(t.Context(), f.Socket, "findings")
	if r.Code != command.ExitNoView || !strings.Contains(r.Stdout, "no_tcp") || !strings.Contains(r.Stderr, "through cn001") {
		t.Errorf("got %v", r)
	}
}
