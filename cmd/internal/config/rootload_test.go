package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestIntervalMustLeaveRootTimeForAllFrames(t *testing.T) {
	check := func(groups, size, rails int, interval string) error {
		text := fmt.Sprintf("cluster = \"tofu\"\nfounders = \"g0n1\"\ninterval = %q\ninterfaces = [%s]\n", interval, `"a","b","c","d",`[:4*rails])
		for g := range groups {
			text += fmt.Sprintf("[[group]]\nid = %d\nnodes = \"g%dn[1-%d]\"\n", g, g, size)
		}
		return Check("f", []byte(text))
	}
	for _, c := range []struct {
		groups, size, rails int
		interval            string
		shortest            string // empty if the configuration is accepted
	}{
		{1, 12, 4, "200us", ""},
		{64, 12, 1, "200us", "400µs"},
		{1, 64, 4, "1ms", ""},
		{8, 64, 4, "1ms", ""},
		{128, 64, 1, "1ms", ""},
		{128, 64, 2, "1ms", "2ms"},
		{248, 64, 1, "1ms", "2ms"},
		{248, 256, 4, "5ms", "8ms"},
		{248, 256, 4, "10ms", ""},
	} {
		switch err := check(c.groups, c.size, c.rails, c.interval); {
		case c.shortest == "":
			if err != nil {
				t.Errorf("%+v: %v", c, err)
			}
		case err == nil || !strings.Contains(err.Error(), "set interval to at least "+c.shortest):
			t.Errorf("%+v: got %v", c, err)
		case check(c.groups, c.size, c.rails, c.shortest) != nil:
			t.Errorf("%+v: the recommended interval is refused too", c)
		}
	}
}
