package vmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"regexp"
	"strings"

	"github.com/cavaliergopher/cpio"
	"github.com/kdomanski/iso9660"

	"rollcall/cmd/internal/vm/image"
)

// seed is the input for cloud-init's NoCloud data source.
type seed struct {
	id      uint64
	firstVM uint64 // firstVM is diskLabel.FirstVM.
	name    string
	addr    netip.Prefix
	siteNetwork
	files    []guestFile
	images   string // images is the directory that may contain userData.
	userData string // userData is the path of the user data file, or empty.
	sshKeys  string // sshKeys is publish.VirtualSpec.SSHKeys.
}

// writeSeed writes the ISO 9660 image in which cloud-init looks for its seed. Rollcall's settings go into the vendor
// data. The user data is copied unchanged and takes precedence.
func writeSeed(to string, s *seed) (err error) {
	userData := []byte("#cloud-config\n{}\n") // cloud-init requires the file even if it is empty.
	if s.userData != "" {
		if userData, err = image.UserData(s.images, s.userData); err != nil {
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

// yaml encodes v for cloud-init. The output is JSON, which is a subset of YAML.
func yaml(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic("encode a seed: " + err.Error()) // The callers pass only values that JSON can encode.
	}
	return string(text) + "\n"
}

type fields map[string]any

// metaData names the VM. cloud-init uses the instance ID to recognize a disk that it has already initialized, so a disk
// keeps that ID when it passes to another VM. Otherwise the guest would replace its SSH keys and repeat its setup.
func (s *seed) metaData() string {
	about := fields{"instance-id": fmt.Sprintf("rollcall-%d", cmp.Or(s.firstVM, s.id)), "local-hostname": s.name}
	if s.firstVM != 0 {
		about["rollcall-vm"] = s.id // This key keeps metaDataPattern from mistaking the instance ID for the VM's.
	}
	if s.sshKeys != "" { // cloud-init adds these to the keys in the user data, which would override those in vendor data.
		about["public-keys"] = strings.Split(s.sshKeys, "\n")
	}
	return yaml(about)
}

// metaDataPattern matches the result of metaData in every release, unless the disk was restored or the VM has SSH keys.
// It captures the VM's ID and name.
var metaDataPattern = regexp.MustCompile(`\{"instance-id":"rollcall-([0-9]+)","local-hostname":"([a-z0-9-]+)"\}`)

// vmNamedInSeed returns NAME.ID of the VM for which the seed at path was written, or "" if that is unknown.
func vmNamedInSeed(path string) string {
	const searchMax = 1 << 20 // The meta data is the first file in the image.
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, searchMax)) // A part of the image may suffice.
	parts := metaDataPattern.FindSubmatch(text)
	if parts == nil {
		return ""
	}
	return fmt.Sprintf("%s.%s", parts[2], parts[1])
}

// network returns the network configuration in version 1 of cloud-init's format, which all of its renderers support.
func (s *seed) network() string {
	subnet := fields{"type": "static", "address": s.addr.String()}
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
		"type": "physical", "name": "eth0", "mac_address": macOf(s.addr.Addr()).String(), "subnets": []fields{subnet},
	}}})
}

// vendorData returns a boot hook that writes the guest files and starts rollcalld, if that is installed, at every boot.
// It does not use cloud-init's write_files key, because the same key in the user data would override it.
func (s *seed) vendorData() string {
	script := "#!/bin/sh\n"
	for _, f := range s.files {
		switch {
		case f.mode&cpio.TypeDir != 0:
		case f.path == hostsFile:
			script += mergeHostsScript(&f, strings.TrimRight(s.name, "0123456789"))
		default:
			script += fmt.Sprintf("install -D -m %04o /dev/stdin '/%s' <<'end of file'\n%send of file\n", f.mode.Perm(), f.path, f.text)
		}
	}
	script += "if systemctl cat rollcalld >/dev/null 2>&1; then systemctl --no-block start rollcalld; fi\n"
	return "#cloud-config-archive\n" + yaml([]fields{
		{"type": "text/cloud-boothook", "content": script},
		{"type": "text/cloud-config", "content": yaml(fields{
			"manage_etc_hosts": false, // Otherwise cloud-init would drop the entries of the other VMs.
			// By default only a new instance gets its network, and the fence drops the frames of an outdated address.
			"updates": fields{"network": fields{"when": []string{"boot-new-instance", "boot"}}},
		})},
	})
}
