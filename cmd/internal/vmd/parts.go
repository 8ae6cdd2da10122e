package vmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/cavaliergopher/cpio"
	"github.com/kdomanski/iso9660"

	"rollcall/cmd/internal/image"
	"rollcall/cmd/internal/vmd/qemu"
)

// parts are what a machine boots and finds, whatever driver runs it. Paths that do not begin with / are in the
// machine's folder, and nobody else's.
type parts struct {
	kernel, initrd, command string // without a kernel, the disk's boot loader has the word
	disk, seed              string // in the formats qcow2 and ISO 9660; without an image there are none
}

// Files of a machine's folder.
const (
	initrdFile = "initrd"
	diskFile   = "disk.qcow2"
	seedFile   = "seed.iso"
)

// holds reports whether there is a disk. A power cut may leave a new one empty.
func holds(path string) bool {
	has, err := os.Stat(path)
	return err == nil && has.Size() > 0
}

// prepare makes the parts of a machine. A disk that is there stays as it is, be it in the machine's folder or shared.
func prepare(ctx context.Context, folder string, o *order, around *site, shared sharedDisks) (*parts, error) {
	c, m := o.cluster, o.machine
	at, err := netip.ParsePrefix(m.Address)
	if err != nil {
		return nil, fmt.Errorf("address of %s: %w", m.Name, err)
	}
	files, err := identity(c, m)
	if err != nil {
		return nil, err
	}
	p := &parts{kernel: c.Kernel}
	if c.Kernel != "" {
		p.initrd, p.command = initrdFile, qemu.Address(m.Name, at, around.gateway, around.nameservers...)+" "+c.Append
		if err := writeInitramfs(filepath.Join(folder, p.initrd), c.Initrd, addHosts(files, around.hosts)); err != nil {
			return nil, err
		}
	}
	if c.Image == "" {
		return p, nil
	}
	p.disk, p.seed = diskFile, seedFile
	path := filepath.Join(folder, p.disk)
	if !holds(path) && shared != "" { // else the host had it before disks were shared
		if err := makeFolder(string(shared)); err != nil {
			return nil, fmt.Errorf("make the folder for disks: %w", err)
		}
		path = shared.of(folder)
		p.disk = path
	}
	if !holds(path) {
		if err := qemu.CreateDisk(ctx, path, c.Image, c.Disk, userOf(m.ID)); err != nil {
			return nil, err
		}
	}
	return p, writeSeed(filepath.Join(folder, p.seed), &seed{
		id: m.ID, name: m.Name, at: at, site: *around, files: files, userData: c.UserData,
	})
}

// writeInitramfs writes the image that a machine boots with: a user's, if there is one, and files that take the place
// of those in it. The kernel unpacks archives one after the other, whether they are compressed or not.
func writeInitramfs(to, users string, files []file) (err error) {
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write initramfs: %w", err)
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if users != "" {
		in, err := os.Open(users)
		if err != nil {
			return fmt.Errorf("read initramfs: %w", err)
		}
		defer in.Close()
		n, err := io.Copy(out, in)
		if err != nil {
			return fmt.Errorf("write initramfs: %w", err)
		}
		if _, err := out.Write(make([]byte, -n&3)); err != nil { // an archive begins at a multiple of 4
			return fmt.Errorf("write initramfs: %w", err)
		}
	}
	archive := cpio.NewWriter(out)
	for _, f := range files {
		err := archive.WriteHeader(&cpio.Header{Name: f.path, Mode: f.mode, Size: int64(len(f.text))})
		if err == nil && f.text != "" {
			_, err = io.WriteString(archive, f.text)
		}
		if err != nil {
			return fmt.Errorf("write %s into initramfs: %w", f.path, err)
		}
	}
	return archive.Close()
}

// seed is what a machine's cloud-init is told, by its data source NoCloud.
type seed struct {
	id   uint64
	name string
	at   netip.Prefix
	site
	files    []file
	userData string // path of what the user has to say; empty: nothing
}

// writeSeed writes the file system in which cloud-init looks for its seed. Ours are the vendor's data there: the user's
// own are beside them as they were written, and go before them.
func writeSeed(to string, s *seed) (err error) {
	userData := []byte("#cloud-config\n{}\n") // the file must be there
	if s.userData != "" {
		if userData, err = image.UserData(s.userData); err != nil {
			return err
		}
	}
	w, err := iso9660.NewWriter()
	if err != nil {
		return fmt.Errorf("write seed: %w", err)
	}
	defer func() { err = errors.Join(err, w.Cleanup()) }()
	for name, text := range map[string]string{
		"meta-data":      s.metaData(),
		"network-config": s.network(),
		"vendor-data":    s.vendorData(),
		"user-data":      string(userData),
	} {
		if err := w.AddFile(strings.NewReader(text), name); err != nil {
			return fmt.Errorf("write seed: %w", err)
		}
	}
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write seed: %w", err)
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if err := w.WriteTo(out, "cidata"); err != nil {
		return fmt.Errorf("write seed: %w", err)
	}
	return nil
}

// cloud-init reads YAML, which JSON is.
func yaml(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic("write a seed: " + err.Error()) // strings and numbers only
	}
	return string(text) + "\n"
}

type fields map[string]any

// metaData names the machine. By its number cloud-init knows a disk that it has seen before.
func (s *seed) metaData() string {
	return yaml(fields{"instance-id": fmt.Sprintf("rollcall-%d", s.id), "local-hostname": s.name})
}

// network is in the older version of its format, which every renderer of cloud-init takes.
func (s *seed) network() string {
	subnet := fields{"type": "static", "address": s.at.String()}
	if s.gateway.IsValid() {
		subnet["gateway"] = s.gateway.String()
	}
	if len(s.nameservers) > 0 {
		subnet["dns_nameservers"] = s.nameservers
	}
	if len(s.search) > 0 {
		subnet["dns_search"] = s.search
	}
	return yaml(fields{"version": 1, "config": []fields{{
		"type": "physical", "name": "eth0", "mac_address": macOf(s.at.Addr()).String(), "subnets": []fields{subnet},
	}}})
}

// vendorData has the machine write its files and start the daemon, if it has one. A script does that at each boot: the
// key write_files would be the user's alone as soon as there is one in the user data.
func (s *seed) vendorData() string {
	script := "#!/bin/sh\n"
	for _, f := range s.files {
		switch {
		case f.mode&cpio.TypeDir != 0:
		case f.path == hostsFile:
			script += mergeHosts(&f, strings.TrimRight(s.name, "0123456789"))
		default:
			script += fmt.Sprintf("install -D -m %04o /dev/stdin '/%s' <<'end of file'\n%send of file\n", f.mode.Perm(), f.path, f.text)
		}
	}
	script += "if systemctl cat rollcalld >/dev/null 2>&1; then systemctl --no-block start rollcalld; fi\n"
	return "#cloud-config-archive\n" + yaml([]fields{
		{"type": "text/cloud-boothook", "content": script},
		{"type": "text/cloud-config", "content": yaml(fields{"manage_etc_hosts": false})}, // it would forget the others
	})
}
