package vc

import (
	"strings"
	"testing"

	"rollcall/cmd/internal/host/disk"
)

func TestDoctorWarnsOfUntrustedMounts(t *testing.T) {
	for mounted, want := range map[string]string{
		"nfs4 rw,vers=4.2,hard,local_lock=none":  "",
		"nfs4 rw,vers=4.2,hard,local_lock=flock": "", // QEMU does not use flock(2).
		"nfs4 rw,vers=4.2,hard,local_lock=posix": "local_lock=posix",
		"nfs4 rw,vers=4.1,soft,local_lock=none":  "with soft,",
		"nfs4 rw,vers=4.1,softerr":               "with softerr,",
		"nfs rw,vers=3,hard,local_lock=none":     "NFS 3",
		"nfs rw,vers=3,hard,nolock":              "nolock",
		"lustre rw,flock,lazystatfs":             "",
		"lustre rw,localflock":                   "localflock",
		"lustre rw,noflock":                      "without flock",
		"lustre rw":                              "without flock",
		"ceph rw,name=admin":                     "",
	} {
		fsType, options, _ := strings.Cut(mounted, " ")
		mount := &disk.Mount{Point: "/srv", Type: fsType, Options: map[string]string{}}
		for option := range strings.SplitSeq(options, ",") {
			name, value, _ := strings.Cut(option, "=")
			mount.Options[name] = value
		}
		f := judgeLocks(mount)
		if (f.Verdict == "") != (want == "") || !strings.Contains(f.What, want) {
			t.Errorf("%s: %+v, want %q", mounted, f, want)
		}
	}
}
