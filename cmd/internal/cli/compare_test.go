package cli

import (
	"strings"
	"testing"

	"rollcall/view/publish"
)

func TestVerifyNamesNodesWithOtherSettings(t *testing.T) {
	got := describeSettings(&publish.VerifyDocument{Silent: []string{"n4"}, Setups: []publish.Setup{
		{Settings: map[string]string{"probes": "off", "rounds": "5"}, Nodes: []string{"n2"}},
		{Settings: map[string]string{"probes": "on", "rounds": "5"}, Nodes: []string{"n1", "n3"}},
	}})
	if want := `probes differs on n2: "off" instead of "on"; the settings of n4 were not compared`; strings.Join(got, "; ") != want {
		t.Errorf("got %q", got)
	}
}
