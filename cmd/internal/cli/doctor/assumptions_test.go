package doctor

import (
	"strings"
	"testing"
	"testing/fstest"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

func TestOnlyFounderFailsWithStateInMemory(t *testing.T) {
	c := &config.Config{Node: "cn1", Founders: []string{"cn1"}, StateDir: must.Mount(t, "tmpfs", "")}
	if found := checkPersistence(c); len(found) != 1 || found[0].Verdict != verdictFail || !strings.Contains(found[0].What, "tmpfs") {
		t.Errorf("a founder gets %+v", found)
	}
	if c.Node = "cn2"; checkPersistence(c) != nil {
		t.Errorf("another node gets %+v", checkPersistence(c))
	}
}

func TestClockCheckNamesRisks(t *testing.T) {
	for _, c := range []struct{ source, flags, verdict, want string }{
		{"tsc\n", "fpu tsc", VerdictOK, "clock source tsc"},
		{"kvm-clock\n", "fpu hypervisor lm", VerdictNote, "is a VM"},
		{"refined-jiffies\n", "fpu", VerdictNote, "falls behind"},
		{"", "fpu", VerdictNote, "unknown"},
	} {
		found := checkClock(fstest.MapFS{
			"sys/devices/system/clocksource/clocksource0/current_clocksource": {Data: []byte(c.source)},
			"proc/cpuinfo": {Data: []byte("processor\t: 0\nflags\t\t: " + c.flags + "\n")},
		})
		if len(found) != 1 || found[0].Verdict != c.verdict || !strings.Contains(found[0].What, c.want) {
			t.Errorf("%+v: got %+v", c, found)
		}
	}
}
