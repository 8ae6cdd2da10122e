package vc

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// ssh-keygen has created these keys, and printed the fingerprint.
const (
	annsKey         = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINW7H9JgEZTHOEPnKGAn3Y6y5zx/I08JVQfajCe7mgDO"
	annsFingerprint = "SHA256:/9z7XkOjzLP2ZRcV6swENDjTcXHkKdX0O/KL0cnD/EY"
	bobsKey         = "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBORKoqAUioIsUObqM4" +
		"RnRCZKW5tHajyQTmwee+YDSRh1Awg8oIgBqZobsqBmtpvuyi9xgylEpnPZgbY20u3UQ7s="
)

func TestSSHKeysAreReadAsPeopleSaveThem(t *testing.T) {
	const withOptions = `from="192.0.2.*",command="echo a  b" ` + bobsKey
	for _, c := range []struct{ file, want string }{
		{annsKey, annsKey},
		{"\ufeff# Ann\r\n\r\n  " + annsKey + "\tann@login \r\n\ufeff" + bobsKey + "\r", annsKey + " ann@login\n" + bobsKey},
		{"\xff\xfe" + strings.Join(strings.Split(annsKey+"\r\n", ""), "\x00") + "\x00", annsKey},
		{annsKey + " J\xfcrgen\n", annsKey + " J?rgen"},
		{annsKey + "\n" + withOptions + "\n" + annsKey, annsKey + "\n" + withOptions},
	} {
		if got, err := parseSSHKeys([]byte(c.file)); got != c.want || err != nil {
			t.Errorf("%q gives %q, %v, want %q", c.file, got, err, c.want)
		}
	}
}

// An authorized_keys file often still contains a DSA key besides the keys that are in use.
func TestDSAKeyIsPassedOn(t *testing.T) {
	const key = "ssh-dss AAAAB3NzaC1kc3MAAACBAIAp7NJULAp3wW9bzIptQ4Gvkfe9HzVAJ2EE5MCGquvNzsAiBWlVR1YyV/et2SyL7WQ60F/5c56gqLwxm/SDjk+TRrcU" +
		"Pnevry3C+NsIZ24ZiSr/13CYPVXOCj6WmEsNyzMz4IPWTe2xEnYSbfmek7UP8N5WLhh88CethSeGl/gzAAAAFQCreAfa7uQsLD/tSaXVc4dG7t0FbwAAAIAV" +
		"5z9tb74UbooUN7vLkySmI6BWd2nf4iQ/n4KfD5V7Nwk32fYLLU0q/qBiBghyY+3NfaBc6jiHFO4dgaLujg0f7y2v4xVJSRoNIEKnMWMpEb2Z5dRfRhHyA6zK" +
		"++TMwZXMw2H9a7Eyd64FcBojUwxHcCV8vjm0zcanqA9R2a7BjAAAAIA336X2qRFmdGwIE3z7Y8b78Qv2m6U6gEYeHSl45XxZqUsa/fGPBCEOoRY7cKpTE0Qn" +
		"s3mYvpwm00xirVhDhVCrMggF/zEsMzep2HK0AUWYKrVrcfN0cVNS9an/arKpEdKXmAUL6v4Xhbi3i8M5xS8XsGDb/PIFEtcMw3/noWmcwA=="
	const file = "restrict " + key + " old\n" + annsKey
	if got, err := parseSSHKeys([]byte(file)); got != file || err != nil {
		t.Errorf("got %q, %v, want the file unchanged", got, err)
	}
	const want = "SHA256:MDWzbJj5E+la+x6aEuBA/62cBSlFPXZ8vn+dnBLOHwU," + annsFingerprint
	if got := sshKeysText(file); got != want {
		t.Errorf("got the fingerprints %q, want %q", got, want)
	}
}

func TestBadSSHKeysAreRefusedWithoutBeingQuoted(t *testing.T) {
	var many strings.Builder
	for i := 0; many.Len() <= publish.VirtualSSHKeysMax+1; i++ {
		fmt.Fprintln(&many, annsKey, i)
	}
	for _, c := range []struct{ file, want string }{
		{annsKey + "\n-----BEGIN OPENSSH PRIVATE KEY-----\nsecret\n", "private key"},
		{"PuTTY-User-Key-File-3: ssh-ed25519\nsecret\n", "private key"},
		{"---- BEGIN SSH2 PUBLIC KEY ----\n", "ssh-keygen -i"},
		{"# nothing\n\n", "no public key"},
		{"\nsecret\n", "line 2"},
		{annsKey[:60] + "\n" + annsKey[60:], "line 1"},
		{strings.Replace(annsKey, "ssh-ed25519", "ssh-rsa", 1), "line 1"},
		{"ssh-dss AAAAB3NzaC1kc3MAAAAB", "line 1"},
		{many.String(), "at most 8192"},
		{strings.Repeat("\n", sshKeyFileMax) + annsKey, "longer than"},
	} {
		if _, err := parseSSHKeys([]byte(c.file)); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret\n") {
			t.Errorf("%.80q gives %v, want %q", c.file, err, c.want)
		}
	}
}

func TestSSHKeysOfSeveralFilesAreMerged(t *testing.T) {
	first, second := filepath.Join(t.TempDir(), "first.pub"), filepath.Join(t.TempDir(), "second.pub")
	must.Do(t, os.WriteFile(first, []byte(annsKey), 0o600))
	must.Do(t, os.WriteFile(second, []byte(bobsKey+"\n"+annsKey+"\n"), 0o600))
	for want, paths := range map[string][]string{"": nil, annsKey: {first}, annsKey + "\n" + bobsKey: {first, second}} {
		if got, err := mergeSSHKeys(paths); got != want || err != nil {
			t.Errorf("%q gives %q, %v, want %q", paths, got, err, want)
		}
	}
}

func TestApplyReadsAndComparesSSHKeys(t *testing.T) {
	dir, home := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	must.Do(t, os.WriteFile(filepath.Join(dir, "ann.pub"), []byte(annsKey+"\n"), 0o600))
	must.Do(t, os.WriteFile(filepath.Join(home, "own.pub"), []byte("restrict "+annsKey+"\n"), 0o600))
	const effect = ", effective only for new disks\n"
	for _, c := range []struct{ before, line, after, prints string }{
		{"", "ssh_key = 'ann.pub'", annsKey, "changes ssh_key from none to " + annsFingerprint + effect},
		{annsKey, "", annsKey, "changes nothing\n"},
		{annsKey, "ssh_key = ''", "", "changes ssh_key from " + annsFingerprint + " to none" + effect},
		{annsKey, "ssh_key = '~/own.pub'", "restrict " + annsKey, "changes ssh_key from " + annsFingerprint + " to " + annsFingerprint + effect},
	} {
		spec, given, err := readSpec(strings.NewReader("name = 'db'\n"+c.line), dir)
		must.Do(t, err)
		existing := &publish.VirtualCluster{VirtualSpec: publish.VirtualSpec{Name: "db", SSHKeys: c.before}}
		var out strings.Builder
		must.Do(t, planApply(&publish.VirtualDocument{}, existing, spec, given).print(&out))
		if spec.SSHKeys != c.after || out.String() != c.prints {
			t.Errorf("%q requests %q and prints %q, want %q and %q", c.line, spec.SSHKeys, out.String(), c.after, c.prints)
		}
	}
}

func FuzzParseSSHKeys(f *testing.F) {
	f.Add([]byte("\ufeff# Ann\r\n" + annsKey + " ann\r\nrestrict " + bobsKey))
	f.Fuzz(func(t *testing.T, file []byte) {
		keys, err := parseSSHKeys(file)
		if err != nil {
			return
		}
		for line := range strings.Lines(keys) {
			if sshKeyIn(line) == nil || len(keys) > publish.VirtualSSHKeysMax {
				t.Fatalf("%q gives %q", file, keys)
			}
		}
	})
}
