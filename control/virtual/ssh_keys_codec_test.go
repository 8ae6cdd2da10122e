package virtual

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// giveAndReload applies a command, and returns the table as another node reads it.
func giveAndReload(t *testing.T, table *Table, o *Command) *Table {
	t.Helper()
	next, err := table.WithRecords(netip.Prefix{}).Give(o)
	if err == nil {
		next, err = Parse(next.Encode())
	}
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func applyWithSSHKeys(name, secret, keys string) *Command {
	return &Command{Kind: CommandApply, Key: secret, Spec: &Spec{Name: name, Count: 1, Image: "/a", CPUs: 1, Memory: MemoryMin, SSHKeys: keys}}
}

func expectSSHKeys(t *testing.T, table *Table, away []string, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for _, c := range table.Clusters {
		got[c.Name] = c.SSHKeys
	}
	if diff := cmp.Diff(want, got); diff != "" || !slices.Equal(table.Away, away) {
		t.Errorf("Away is %q, want %q; SSH keys (-want +got):\n%s", table.Away, away, diff)
	}
}

func TestSSHKeysSurviveCommandsAndAdoption(t *testing.T) {
	table, longest := &Table{}, strings.Repeat("k", SSHKeysMax)
	for _, o := range []*Command{
		applyWithSSHKeys("db", "a", "old"), applyWithSSHKeys("job", "b", ""), applyWithSSHKeys("web", "c", longest),
		{Kind: CommandAway, Host: "cn1"}, applyWithSSHKeys("db", "d", "ann\nbob"), {Kind: CommandScale, Names: "db", Count: 2},
	} {
		table = giveAndReload(t, table, o)
	}
	expectSSHKeys(t, table, []string{"cn1"}, map[string]string{"db": "ann\nbob", "job": "", "web": longest})
	if _, err := table.Give(applyWithSSHKeys("web", "c", longest+"k")); err == nil {
		t.Error("SSH keys above the limit were accepted")
	}

	excerpt, err := Parse(table.Excerpt(table.Machine("db2")).Encode())
	if err != nil {
		t.Fatal(err)
	}
	recovered := giveAndReload(t, &Table{}, NewAdoption("head", []Claim{{"cn1", excerpt}}))
	expectSSHKeys(t, recovered, nil, map[string]string{"db": "ann\nbob"})
}

// Release 0.7 keeps the entry of a cluster that it deletes and creates again.
func TestNamesakeDoesNotInheritSSHKeys(t *testing.T) {
	stale := giveAndReload(t, &Table{}, applyWithSSHKeys("db", "first", "ann")).awayWithSSHKeys()
	table := giveAndReload(t, &Table{}, applyWithSSHKeys("db", "second", ""))
	table.Away = stale
	table, err := Parse(table.Encode())
	if err != nil {
		t.Fatal(err)
	}
	expectSSHKeys(t, table, stale, map[string]string{"db": ""})
	expectSSHKeys(t, giveAndReload(t, table, &Command{Kind: CommandStop, Names: "db"}), nil, map[string]string{"db": ""})
}
