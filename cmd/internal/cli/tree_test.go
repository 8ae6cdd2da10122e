package cli

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestTreeSeparatesNodesThatAreOffFromFailures(t *testing.T) {
	tree := &publish.TreeDocument{Cluster: "tofu", State: publish.Degraded, Here: 1, Nodes: 4, Epoch: 7, Groups: []publish.TreeBranch{
		{Name: "a", State: publish.Degraded, Here: 1, Nodes: 2, Down: []publish.Member{{Name: "a2", State: view.Planned}}},
		{Name: "b", State: publish.Lost, Nodes: 2, Down: []publish.Member{
			{Name: "b1", State: view.Left}, {Name: "b2", State: view.Absent, Off: true},
		}},
	}}
	if got, want := treeHeading(tree), "tofu: partly off  1/4 nodes  epoch 7  root -"; got != want {
		t.Errorf("the heading is %q, want %q", got, want)
	}
	tree.Groups = append(tree.Groups, publish.TreeBranch{
		Name: "c", State: publish.Lost, Nodes: 2, Down: []publish.Member{{Name: "c1", State: view.Left}, {Name: "c2", State: view.Absent}},
	})
	tree.Nodes += 2
	got := []string{treeHeading(tree)}
	for _, line := range renderGroups(tree, false, false) {
		if strings.Contains(line, ": ") {
			got = append(got, line)
		}
	}
	want := []string{"tofu: degraded  1/6 nodes  epoch 7  root -", "├─ a: partly off  1/2", "├─ b: off  0/2", "└─ c: lost  0/2"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func TestTreeShowsDegradedNodes(t *testing.T) {
	d := clitest.Document(7)
	d.Members = d.Members[:1]
	d.SetFindings(clitest.FindingsAbout([]string{"cn001"}))
	tree := publish.NewTree(&d, []publish.TreeBranch{{Name: "a"}}, publish.Structure{})
	want := []string{"tofu: degraded  1/1 nodes  epoch 7  root cn001", "└─ a: degraded  1/1", "   └─ degraded  1  cn001  see rollcall findings"}
	if diff := cmp.Diff(want, append([]string{treeHeading(&tree)}, renderGroups(&tree, false, false)...)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
