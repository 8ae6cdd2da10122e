package config

import (
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestVirtualGracePeriodAndRetention(t *testing.T) {
	parse := func(top, section string) (*Config, error) {
		return Parse("f", []byte(top+"\n"+small+host+"hosts = \"n1\"\n"+section), map[string]string{"node": "n1"})
	}
	for _, test := range []struct {
		top, section  string
		grace, retain time.Duration
	}{
		{"", "", 10 * time.Second, 0},
		{`grace_period = "30s"`, `retain_disks = "48h"`, 30 * time.Second, 48 * time.Hour},
		{`grace_period = "30s"`, `grace_period = "0s"`, 0, 0},
		{`grace_period = "0s"`, "grace_period = \"5m\"\nretain_disks = \"forever\"", 5 * time.Minute, 0},
	} {
		c, err := parse(test.top, test.section)
		must.Do(t, err)
		if grace, retain := c.VirtualGracePeriod(), c.Virtual.RetainDisks; grace != test.grace || retain != test.retain {
			t.Errorf("%+v: got a grace period of %v and a retention of %v", test, grace, retain)
		}
	}
	for section, want := range map[string]string{
		`retain_disks = "0s"`:  "retain_disks: 0s is out of range; use 1s to 8760h0m0s, or forever",
		`grace_period = "-1s"`: "grace_period: -1s is out of range",
	} {
		if _, err := parse("", section); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", section, err, want)
		}
	}
}
