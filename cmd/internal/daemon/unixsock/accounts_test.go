package unixsock

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

// fakeGetent stands in for a directory service. It records each call in the file "calls" next to it.
const fakeGetent = `#!/bin/sh
echo "$*" >>"${0%/*}/calls"
case "$*" in
'group hpc admins') printf 'hpc admins:*:54321:%0100000d\n' 0 ;;
'passwd 54320') echo 'operator:*:54320:54320::/home/operator:/bin/sh' ;;
'group broken') exit 1 ;;
*) exit 2 ;;
esac
`

func TestAccountsComeFromNameServices(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(dir, "getent"), []byte(fakeGetent), 0o755))
	t.Setenv("PATH", dir)
	member, other := Peer{UID: 54320, GID: 54320, Groups: []uint32{54321}}, Peer{UID: 54322, GID: 54322}
	for _, c := range []struct {
		peer        Peer
		group, want string
	}{
		{member, "hpc admins", ""},
		{other, "hpc admins", "or join the group"},
		{member, "54321", ""},
		{other, "54321", "or join the group"},
		{member, "unknown to all", "create the group"},
		{member, "--help", "create the group"},
		{Peer{UID: 54322}, "broken", "check the host's name service"},
		{Anonymous, "4294967295", "create the group"},
	} {
		if err := Authorize(c.peer, c.group); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("user %d and the group %q: %v, want %q", c.peer.UID, c.group, err, c.want)
		}
	}
	if known, unknown := member.UserName(), other.UserName(); known != "operator" || unknown != "54322" {
		t.Errorf("the users are named %q and %q", known, unknown)
	}

	var fresh nameService
	must.Do(t, os.Remove(filepath.Join(dir, "calls")))
	for range 100 {
		_, _ = fresh.groupID("unknown to all")
	}
	if calls, err := os.ReadFile(filepath.Join(dir, "calls")); strings.Count(string(calls), "\n") > 2 || err != nil {
		t.Errorf("repeated requests were not answered from the cache: %q, %v", calls, err)
	}
}

func FuzzParseAccount(f *testing.F) {
	f.Add("rollcall:x:54321:a,b\n")
	f.Fuzz(func(t *testing.T, line string) {
		if a, err := parseAccount(line); err == nil && (a.id == invalidID || !strings.HasPrefix(line, a.name+":")) {
			t.Errorf("%q gives %+v", line, a)
		}
	})
}

func TestCommandsRequireRootOrGroup(t *testing.T) {
	for _, c := range []struct {
		peer Peer
		gid  uint32
		ok   bool
	}{
		{Peer{UID: 0, GID: 0}, invalidID, true},
		{Peer{UID: 0, GID: 0}, 77, true},
		{Peer{UID: 1000, GID: 77}, 77, true},
		{Peer{UID: 1000, GID: 1000, Groups: []uint32{4, 77}}, 77, true},
		{Peer{UID: 1000, GID: 1000, Groups: []uint32{4, 78}}, 77, false},
		{Peer{UID: 1000, GID: 0, Groups: []uint32{0}}, 77, false},
		{Peer{UID: invalidID, GID: invalidID}, invalidID, false},
		{Peer{UID: 1000, GID: invalidID, Groups: []uint32{invalidID}}, invalidID, false},
	} {
		err := checkMembership(c.peer, "rollcall", c.gid)
		if (err == nil) != c.ok {
			t.Errorf("%+v, group %d: %v", c.peer, c.gid, err)
		}
		if err != nil && !strings.Contains(err.Error(), "root") {
			t.Errorf("no remedy in %q", err)
		}
	}
}
