package config

import (
	"slices"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// TestChanged checks that Changed names the keys that differ. Another spelling of the same value is not a change.
func TestChanged(t *testing.T) {
	const table = "[virtual]\nhosts = \"cn[001-002]\"\nbridge = \"br0\"\naddresses = \"10.78.0.0/16\"\ncpus = 4\nmemory = \"1G\"\n"
	const original = good + "transport = \"udp\"\n" + table
	parse := func(text string) *Config {
		c, err := Parse("rollcall.toml", []byte(text), map[string]string{"dscp": "8"})
		must.Do(t, err)
		return c
	}
	for _, c := range []struct{ old, text, want string }{
		{"", "# a comment\n", ""},
		{"", "port = 7800\n", "port"},
		{"", "port = 7746\n", ""},
		{"", "address = \"10.0.0.1\"\n", "address"},
		{"", "transport = \"ether\"\n", "transport"}, // This node's group overrides the key.
		{"", "dscp = 9\n", ""},                       // A flag overrides the key.
		{"", "dscp = 9\nport = 7800\nrounds = 6\n", "port rounds"},
		{"cn[001-003]", "cn001,cn[002-003]", ""},
		{"cn[001-064]", "cn[001-063]", "group"},
		{"cn[001-064]", "cn001,cn[002-064]", ""},
		{"rack0", "rack1", "group"},
		{"cpus = 4", "cpus = 5", "virtual.cpus"},
		{"cpus = 4", "cpus = 4\ngrace_period = \"0s\"", "virtual.grace_period"},
		{"cn[001-002]", "cn001", "virtual.hosts"},
		{"1G", "1024M", ""},
		{table, "", "virtual.addresses virtual.bridge virtual.cpus virtual.hosts virtual.memory"},
	} {
		before, after := parse(original), parse(strings.Replace(original, c.old, c.text, 1))
		forward, backward := before.Changed(after), after.Changed(before)
		if strings.Join(forward, " ") != c.want || !slices.Equal(forward, backward) {
			t.Errorf("%q to %q changes %q, and the reverse changes %q; want %q", c.old, c.text, forward, backward, c.want)
		}
	}
}

// TestChangedNeedsNoListOfKeys uses a table that the parser does not know, as a future table would be.
func TestChangedNeedsNoListOfKeys(t *testing.T) {
	with := func(value int) *Config {
		return &Config{Rounds: value, written: writtenValues(map[string]any{"future": map[string]any{"key": value}}, nil)}
	}
	if got := with(1).Changed(with(2)); !slices.Equal(got, []string{"future.key"}) {
		t.Errorf("the changed keys are %q, want future.key", got)
	}
}

func TestChangedReportsNewHostName(t *testing.T) {
	if got := (&Config{Node: "cn001"}).Changed(&Config{Node: "cn002"}); !slices.Equal(got, []string{"node"}) {
		t.Errorf("the changed keys are %q, want node", got)
	}
}
