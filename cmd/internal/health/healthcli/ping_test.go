package healthcli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
)

// TestPingRefusesBadInput checks the limits and the addresses that ping rejects before it sends anything.
func TestPingRefusesBadInput(t *testing.T) {
	dir := t.TempDir()
	key, file := filepath.Join(dir, "cluster.key"), filepath.Join(dir, "rollcall.toml")
	if r := invoke(t.Context(), "/nowhere", "keygen", key); r.Code != command.ExitOK {
		t.Fatal(r)
	}
	must.Do(t, os.WriteFile(file, []byte("address = \"127.0.0.1\"\n"+clitest.Configuration(key, "lo")), 0o600))
	for args, want := range map[string]string{
		"cn002 --count 0":                      "must be 1 to",
		"cn002 --count 100001":                 "must be 1 to",
		"cn002 --interval 10us":                "must be at least 1ms",
		"cn002 --count 100000 --interval 999h": "must not take longer",
		"cn002 --max-loss NaN":                 "must be 0 to 100",
		"cn002 cn003":                          "only the rails lo",
		"cn002":                                "find the address of cn002",
		"127.0.1.1":                            "is this host",
		"::1":                                  "same IP version",
		"0.0.0.0":                              "not the address of one host",
		"ff:ff:ff:ff:ff:ff":                    "not the address of one host",
	} {
		r := invoke(t.Context(), "/nowhere", append([]string{"ping", "--config", file}, strings.Fields(args)...)...)
		if r.Code != command.ExitError || !strings.Contains(r.Stderr, want) {
			t.Errorf("ping %s: %v, want %q", args, r, want)
		}
	}
}
