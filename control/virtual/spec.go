package virtual

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"rollcall/view/hostlist"
)

// These are the limits on the contents of a table.
const (
	ClustersMax = 1024
	MachinesMax = 1 << 18 // MachinesMax limits the VMs of all clusters together.
	// NameMax limits a cluster's name, in bytes. It leaves space for a VM's number in a valid host name.
	NameMax    = 56
	PathMax    = 1024            // PathMax limits a path, in bytes.
	AppendMax  = 1024            // AppendMax limits Spec.Append, in bytes.
	KeyMax     = 256             // KeyMax limits a cluster's key, in bytes.
	WhyMax     = 200             // WhyMax limits a failure reason, in bytes.
	HostsMax   = 16 << 10        // HostsMax limits a folded hostlist, in bytes.
	SSHKeysMax = 8 << 10         // SSHKeysMax limits Spec.SSHKeys, in bytes.
	WaitMax    = 365 * 24 * 3600 // WaitMax limits Spec.Wait, in seconds.
	CPUsMax    = 4096
	MemoryMin  = 1 << 20 // MemoryMin, MemoryMax and DiskMax are in bytes per VM.
	MemoryMax  = 1 << 46
	DiskMax    = 1 << 46
)

// Spec is the operator's description of a virtual cluster.
type Spec struct {
	Name  string `json:"name"`
	Count int    `json:"count"` // Count is the number of VMs.
	// Image is the path of the disk image from which each VM starts.
	Image string `json:"image,omitempty"`
	// Disk is the size of each VM's disk in bytes, or 0 for the size of Image. It requires Image.
	Disk uint64 `json:"disk,omitempty"`
	// UserData is the path of the cloud-init user data. It requires Image.
	UserData string `json:"user_data,omitempty"`
	Kernel   string `json:"kernel,omitempty"` // Kernel is the path of a kernel to boot directly.
	Initrd   string `json:"initrd,omitempty"` // Initrd is the path of an initramfs. It requires Kernel.
	// Append is added to the kernel's command line. It requires Kernel.
	Append string `json:"append,omitempty"`
	CPUs   int    `json:"cpus"`   // CPUs is the number of CPUs per VM.
	Memory uint64 `json:"memory"` // Memory is the number of bytes per VM.
	// MaxPerHost limits the cluster's VMs on one host. Zero means no limit.
	MaxPerHost int `json:"max_per_host,omitempty"`
	// Hosts is a hostlist of the hosts that may run the VMs. If it is empty, all hosts may.
	Hosts string `json:"hosts,omitempty"`

	// Wait is how many seconds a VM waits for a host that has left the view, before another host starts it. A positive
	// value marks a VM with a local disk as disposable, because the other host starts it from its image. With 0, such a VM
	// waits until an operator submits a CommandAbandon. WaitForever keeps a VM with a shared disk waiting too.
	Wait int `json:"wait_for_host,omitempty"`

	// SSHKeys holds the public keys with which users can log in to the VMs, one on each line.
	SSHKeys string `json:"ssh_keys,omitempty"`
}

// WaitForever is the value of Spec.Wait that makes VMs wait for their hosts indefinitely.
const WaitForever = -1

// normalize validates the spec and returns it in the form that a table stores.
func (s Spec) normalize() (Spec, error) {
	if err := ValidName(s.Name); err != nil {
		return s, err
	}
	invalid := func(format string, a ...any) (Spec, error) {
		return s, fmt.Errorf("virtual cluster %s: "+format, append([]any{s.Name}, a...)...)
	}
	for _, p := range []struct{ what, path string }{
		{"image", s.Image}, {"user data", s.UserData}, {"kernel", s.Kernel}, {"initrd", s.Initrd},
	} {
		if err := validPath(p.path); err != nil {
			return invalid("%s %.80q: %w", p.what, p.path, err)
		}
	}
	switch {
	case !inRange(s.Count, 0, MachinesMax):
		return invalid("%d VMs: must be 0 to %d", s.Count, MachinesMax)
	case s.Image == "" && s.Kernel == "":
		return invalid("the VMs have nothing to boot: specify an image or a kernel")
	case (s.Initrd != "" || s.Append != "") && s.Kernel == "":
		return invalid("an initrd or a kernel command line requires a kernel")
	case (s.Disk != 0 || s.UserData != "") && s.Image == "":
		return invalid("a disk size or user data requires an image")
	case len(s.Append) > AppendMax || !printable(s.Append):
		return invalid("the kernel command line must be one line of UTF-8 with at most %d bytes", AppendMax)
	case len(s.SSHKeys) > SSHKeysMax:
		return invalid("the SSH keys have %d bytes, but at most %d are allowed", len(s.SSHKeys), SSHKeysMax)
	case s.Disk > DiskMax:
		return invalid("%v of disk per VM: the maximum is %v", size(s.Disk), size(DiskMax))
	case !inRange(s.CPUs, 1, CPUsMax):
		return invalid("%d CPUs per VM: must be 1 to %d", s.CPUs, CPUsMax)
	case !inRange(s.Memory, MemoryMin, MemoryMax):
		return invalid("%v of memory per VM: must be %v to %v", size(s.Memory), size(MemoryMin), size(MemoryMax))
	case !inRange(s.Wait, WaitForever, WaitMax):
		return invalid("%d seconds to wait for a host: must be at most a year, or forever", s.Wait)
	case s.Wait != 0 && s.Image == "":
		return invalid("waiting for a host requires an image, because the VMs otherwise have no disk to wait for")
	case !inRange(s.MaxPerHost, 0, MachinesMax):
		return invalid("a limit of %d VMs per host: must be 1 to %d, or 0 for no limit", s.MaxPerHost, MachinesMax)
	}
	named, err := hostlist.Expand(s.Hosts)
	if err != nil {
		return invalid("hosts: %w", err)
	}
	if s.Hosts = hostlist.Fold(named); len(s.Hosts) > HostsMax {
		return invalid("the list of hosts has %d bytes, but at most %d are allowed", len(s.Hosts), HostsMax)
	}
	return s, nil
}

func inRange[T int | uint64](n, lowest, highest T) bool { return lowest <= n && n <= highest }

// ValidName returns an error if name is not a valid name for a virtual cluster. The name must not end with a digit,
// because the VMs of the cluster mpi are named mpi1, mpi2 and so on.
func ValidName(name string) error {
	if name == "" || len(name) > NameMax {
		return fmt.Errorf("invalid virtual cluster name %.80q: it must have 1 to %d characters", name, NameMax)
	}
	for i := range len(name) {
		c := name[i]
		letter := c >= 'a' && c <= 'z'
		digitOrDash := c >= '0' && c <= '9' || c == '-'
		if !(letter || i > 0 && digitOrDash) {
			return fmt.Errorf("invalid virtual cluster name %.80q: it must start with a letter and contain only lower-case letters, digits and '-'",
				name)
		}
	}
	if last := name[len(name)-1]; last >= '0' && last <= '9' {
		return fmt.Errorf("invalid virtual cluster name %.80q: it must not end with a digit, because VM numbers are appended to it", name)
	}
	return nil
}

func validPath(path string) error {
	switch {
	case path == "":
		return nil
	case len(path) > PathMax:
		return fmt.Errorf("the path has %d bytes, but at most %d are allowed", len(path), PathMax)
	case !printable(path):
		return errors.New("the path contains control characters or invalid UTF-8")
	case path[0] != '/':
		return errors.New("the path must be absolute, because every host opens it")
	}
	return nil
}

func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// Fits returns an error if none of the hosts could run one VM of the cluster, even with no other VMs.
func (s *Spec) Fits(hosts []Host) error {
	if len(hosts) == 0 {
		return fmt.Errorf("virtual cluster %s: the view contains no VM host", s.Name)
	}
	named, err := s.eligibleHosts(hosts)
	if err != nil {
		return err
	}
	var cpus int
	var memory uint64
	eligible := 0
	for i := range hosts {
		if named != nil && !named[i] {
			continue
		}
		if hosts[i].CPUs >= s.CPUs && hosts[i].Memory >= s.Memory {
			return nil
		}
		eligible++
		cpus, memory = max(cpus, hosts[i].CPUs), max(memory, hosts[i].Memory)
	}
	if eligible == 0 {
		return fmt.Errorf("virtual cluster %s: none of its hosts %.80s is a VM host in the view", s.Name, s.Hosts)
	}
	return fmt.Errorf("virtual cluster %s: no host offers both %d CPUs and %v of memory: the maximums are %d and %v",
		s.Name, s.CPUs, size(s.Memory), cpus, size(memory))
}

// eligibleHosts reports for each host whether s.Hosts includes it. It returns nil if all hosts are eligible.
func (s *Spec) eligibleHosts(hosts []Host) ([]bool, error) {
	if s.Hosts == "" {
		return nil, nil
	}
	names, err := hostlist.Expand(s.Hosts)
	if err != nil {
		return nil, fmt.Errorf("virtual cluster %s: hosts: %w", s.Name, err)
	}
	listed := make(map[string]bool, len(names))
	for _, name := range names {
		listed[name] = true
	}
	named := make([]bool, len(hosts))
	for i := range hosts {
		named[i] = listed[hosts[i].Name]
	}
	return named, nil
}
