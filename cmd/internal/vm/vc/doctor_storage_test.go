package vc

import (
	"strings"
	"testing"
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
		f := judgeLocks("/srv/vm disks/a",
			"/dev/vda1 / ext4 rw 0 0\nsystemd-1 /srv/vm\\040disks autofs rw 0 0\nstore:/x /srv/vm\\040disks "+mounted+" 0 0\n")
		if (f.Verdict == "") != (want == "") || !strings.Contains(f.What, want) {
			t.Errorf("%s: %+v, want %q", mounted, f, want)
		}
	}
}
