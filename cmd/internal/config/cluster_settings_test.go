package config

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"rollcall/tests/must"
)

func TestSharedDiffersOnlyInEffectiveSharedValues(t *testing.T) {
	const head, tail = "cluster = 'c'\ninterfaces = ['eth0']\nfounders = 'a1'\n", "\n[[group]]\nid = 0\nnodes = 'a[1-3]'\n"
	const vms = "[virtual]\nhosts = 'a1'\nbridge = 'none'\naddresses = '10.78.0.0/24'\nmemory = '1G'\n"
	shared := func(node, lines string) map[string]string {
		c, err := Parse("f", []byte("node = '"+node+"'\n"+head+lines+tail), nil)
		must.Do(t, err)
		return c.Shared()
	}
	for _, c := range []struct{ a, b, want string }{
		{"", "log_level = 'debug'\nattach = 'tc'\nrpc = '10.0.0.2:7746'", ""},
		{"", "interval = '0.1s'\nrounds = 5\nfound_wait = '10000ms'", ""},
		{"contacts = ['a1:7746', 'a2:7746']", "contacts = ['a2:7746', 'a1:7746']", ""},
		{"", "profile = 'fast'", "interval"},
		{"", "contacts = ['a3:7746']\nrpc = ':746'\nfound_wait = '20s'", "contacts found_wait rpc"},
		{"", vms + "cpus = 1", "virtual.hosts"},
		{vms + "cpus = 1", vms + "cpus = 2\ngrace_period = '1m'", "virtual.cpus virtual.grace_period"},
	} {
		a, b := shared("a1", c.a), shared("a2", c.b)
		differing := slices.DeleteFunc(slices.Sorted(maps.Keys(a)), func(key string) bool { return a[key] == b[key] })
		if got := strings.Join(differing, " "); got != c.want {
			t.Errorf("%q and %q differ in %q, want %q", c.a, c.b, got, c.want)
		}
	}
}
