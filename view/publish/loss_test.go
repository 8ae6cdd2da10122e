package publish

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestHostNamesFindTheirNode compiles its program as strict C11 after another header.
func TestHostNamesFindTheirNode(t *testing.T) {
	h := newHost(t)
	h.publish(viewForEpoch(2))
	h.grantLease(1, 2, time.Hour)
	r, err := Open(h.socket)
	must.Do(t, err)
	defer r.Close()
	source := filepath.Join(t.TempDir(), "gone.c")
	must.Do(t, os.WriteFile(source, []byte(`#include <stdio.h>
#include <rollcall.h>
int main(int argc, char **argv)
{
	struct rollcall r;
	return argc != 3 || rollcall_open(&r, argv[1]) || printf("%d", rollcall_gone(&r, argv[2])) < 0;
}
`), 0o644))
	program := compile(t, source, "-std=c11")
	for name, isGone := range map[string]bool{"n2": false, "N2": false, "N2.Example.org.": false, "n2x.example.org": true, ".n2": true, "": true} {
		printed, err := exec.Command(program, h.socket, name).Output()
		if must.Do(t, err); r.Gone(name) != isGone || r.Alive(name) == isGone || (string(printed) == "1") != isGone {
			t.Errorf("%q: Gone returns %t, and rollcall_gone returns %s", name, r.Gone(name), printed)
		}
	}
}
