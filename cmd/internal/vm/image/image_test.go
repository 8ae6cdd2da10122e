package image

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

func TestInspect(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a,b=c.img")
	inspect := func(text string) (Image, error) {
		must.Do(t, os.WriteFile(path, []byte(text), 0o600))
		return Inspect(path)
	}
	sectors := strings.Repeat("\x00", 510) + "\x55\xaa" + strings.Repeat("\x00", 1024)
	for text, want := range map[string]Image{
		"QFI\xfb\x00\x00\x00\x03" + strings.Repeat("\x00", 16) + "\x00\x00\x00\x05\x00\x00\x00\x00" + strings.Repeat("\x00", 72): {
			QCOW2, 20 << 30, true,
		},
		sectors:       {Raw, 1536, true},
		sectors[512:]: {Raw, 1024, false},
	} {
		if got, err := inspect(text); got != want || err != nil {
			t.Errorf("Inspect(%.40q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "#cloud-config\n", sectors[1:]} {
		if got, err := inspect(text); err == nil || !strings.Contains(err.Error(), "is not a qcow2 or raw disk image") {
			t.Errorf("%.40q is %+v, %v", text, got, err)
		}
	}
	if _, err := Inspect(path + "2"); err == nil {
		t.Error("Inspect succeeded for a missing file")
	}
}

func TestCheckKernel(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vmlinuz")
	for text, valid := range map[string]bool{
		strings.Repeat("\x00", 0x202) + "HdrS": true, "\x7fELF": true, "": false, "070701": false, "\x1f\x8b": false,
	} {
		must.Do(t, os.WriteFile(path, []byte(text), 0o600))
		if err := CheckKernel(path); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestUserData checks that UserData accepts the inputs that cloud-init 22.4 processed, and rejects those that it
// ignored.
func TestUserData(t *testing.T) {
	path := filepath.Join(t.TempDir(), "user-data")
	read := func(text string) ([]byte, error) {
		must.Do(t, os.WriteFile(path, []byte(text), 0o600))
		return UserData(filepath.Dir(path), path)
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	if _, err := z.Write([]byte("#cloud-config\nusers: []\n")); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	for _, text := range []string{
		"", "\n", "#cloud-config\n", "#cloud-config\r\nusers: []\r\n", "\n\n  #Cloud-Config\nusers: []\n", "#!/bin/sh\necho: - :\n", packed.String(),
		"#cloud-config-archive\n- type: text/cloud-config\n  content: '{}'\n",
		"## template: jinja\n#cloud-config\n{% if v1 %}\n", "#include\nhttp://a/b\n",
		"Content-Type: multipart/mixed; boundary=\"=\"\nMIME-Version: 1.0\n\n--=\n",
	} {
		if got, err := read(text); err != nil || string(got) != text {
			t.Errorf("%q gives %q, %v", text, got, err)
		}
	}
	if got, err := read("\ufeff#cloud-config\n"); err != nil || string(got) != "#cloud-config\n" {
		t.Errorf("the byte order mark was not removed: %q, %v", got, err)
	}
	for text, why := range map[string]string{
		"users:\n  - name: ops\n":                    "first line must be #cloud-config",
		"# mine\n#cloud-config\nusers: []\n":         "first line must be #cloud-config",
		"#cloud-config\nusers:\n\t- name: ops\n":     "would ignore it: yaml: line",
		"#cloud-config\n- name: ops\n":               "must be followed by keys",
		"#cloud-config\na: 1\n---\nb: 1\n":           "more than one document",
		strings.Repeat("#", UserDataMax+1):           "larger than 1048576 bytes",
		packed.String()[:packed.Len()-12]:            "decompress",
		"#\x00c\x00l\x00o\x00u\x00d\x00-\x00c\x00\n": "first line must be #cloud-config",
	} {
		if got, err := read(text); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("UserData(%.40q) = %.40q, %v; want an error with %q", text, got, err, why)
		}
	}
}
