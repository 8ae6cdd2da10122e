package vc

import (
	"net"
	"net/netip"
	"testing"

	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

// TestDoctorChecksMigrationPort checks a port that another process has, that rollcall-vmd has, and that guests reach.
func TestDoctorChecksMigrationPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	at := l.Addr().(*net.TCPAddr).AddrPort()
	for _, c := range []struct {
		network    string
		vmdRunning bool
		want       string
	}{{"192.0.2.0/24", false, doctor.VerdictNote}, {"192.0.2.0/24", true, doctor.VerdictOK}, {"127.0.0.0/24", true, doctor.VerdictNote}} {
		v := &config.Virtual{Port: int(at.Port()), Addresses: netip.MustParsePrefix(c.network)}
		if f := judgeMigrationPort(v, []netip.Addr{at.Addr().Unmap()}, c.vmdRunning); f.Verdict != c.want {
			t.Errorf("%+v: got %+v", c, f)
		}
	}
}
