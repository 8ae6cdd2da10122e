package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestHugeGroupsAreNotAllExpanded(t *testing.T) {
	text := "cluster = \"c\"\ninterfaces = [\"eth0\"]\nfounders = \"g0n1\"\n"
	for id := range GroupsMax {
		text += fmt.Sprintf("[[group]]\nid = %d\nnodes = \"g%[1]dn[1-%d]\"\n", id, GroupsMax*GroupNodesMax+1)
	}
	_, err := Parse("rollcall.toml", []byte(text), map[string]string{"node": "g0n1"})
	if reported := strings.Count(fmt.Sprint(err), "split the group"); reported != 1 {
		t.Errorf("%d groups were expanded and reported, want 1: %.500v", reported, err)
	}
}
