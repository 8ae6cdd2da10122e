package kernel

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/features"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

// RefusedError says why the running kernel does not take the programs of the kernel plane, and what to do.
type RefusedError struct {
	Reason  string // for example "BPF timers are missing in Linux 5.10.0"
	Remedy  string
	Program string   // that the verifier refused; empty: it did not come to that
	Log     []string // the verifier's last words about it
	cause   error
}

func (e *RefusedError) Error() string { return e.Reason + ": " + e.Remedy }

func (e *RefusedError) Unwrap() error { return e.cause }

// Try has the running kernel take the programs of the kernel plane, as they are when the daemon starts, and lets
// go of them. It returns how long that took, or a *RefusedError.
func Try() (time.Duration, error) {
	began := time.Now()
	spec, err := builtInPrograms(takesFrags())
	if err != nil {
		return 0, err
	}
	coll, err := loadPrograms(spec, nil)
	if err != nil {
		return 0, err
	}
	took := time.Since(began)
	coll.Close()
	return took, nil
}

// loadPrograms gives programs and maps to the kernel, but for the maps to keep.
func loadPrograms(spec *ebpf.CollectionSpec, keep map[string]*ebpf.Map) (*ebpf.Collection, error) {
	coll, err := ebpf.NewCollectionWithOptions(spec, ebpf.CollectionOptions{MapReplacements: keep})
	if err != nil {
		return nil, whyRefused(err, kernelRelease(), missingFeatures(), missingCapabilities())
	}
	return coll, nil
}

// whyRefused finds the reason behind the error with which a kernel refused something of the kernel plane. What that
// names is often only where a lack was noticed first, so what the kernel is missing comes before all else, and then
// the capabilities that this process is missing.
func whyRefused(err error, release string, features, capabilities []string) error {
	refused := &RefusedError{cause: err}
	verifier := (*ebpf.VerifierError)(nil)
	forbidden := errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES)
	switch {
	case len(features) > 0:
		refused.Reason = fmt.Sprintf("%s are missing in Linux %s", strings.Join(features, " and "), release)
		refused.Remedy = "Linux 6.1 or later has all that is needed, if its BPF JIT is on (net.core.bpf_jit_enable); until then " + onlySocket
	case forbidden && len(capabilities) > 0:
		refused.Reason = "this process may not load the kernel programs without " + strings.Join(capabilities, " and ")
		refused.Remedy = "run it as root, or grant that"
	case errors.Is(err, unix.EPERM):
		refused.Reason = "the kernel lets not even root load BPF programs here"
		refused.Remedy = "a container or /sys/kernel/security/lockdown may be why; else " + onlySocket
	case errors.As(err, &verifier):
		refused.Program, refused.Log = refusedProgram(err), lastWords(verifier.Log)
		refused.Reason = fmt.Sprintf("the verifier of Linux %s refuses program %s: %s", release, refused.Program, refused.Log[len(refused.Log)-1])
		refused.Remedy = "run a kernel that Rollcall was tried on (6.1, 6.12, 6.18, 7.3), or else " + onlySocket
	default:
		refused.Reason = fmt.Sprintf("Linux %s does not take the kernel programs: %v", release, err)
		refused.Remedy = onlySocket
	}
	return refused
}

const onlySocket = "only attach = \"socket\" works"

// refusedProgram finds in the words of an error which program it is about.
func refusedProgram(err error) string {
	_, after, _ := strings.Cut(err.Error(), "program ")
	name, _, _ := strings.Cut(after, ":")
	return name
}

// statistics are the lines with which a verifier's log ends, whatever became of the program.
var statistics = regexp.MustCompile(`^(processed |verification time |stack depth |subprog [0-9]+ .* insns_self )`)

// lastWords are the lines of a verifier's log that say what it did not like, and there is always one.
func lastWords(log []string) []string {
	log = slices.DeleteFunc(slices.Clone(log), func(line string) bool {
		return strings.TrimSpace(line) == "" || statistics.MatchString(line)
	})
	if len(log) == 0 {
		return []string{"it does not say why"}
	}
	return log[max(0, len(log)-5):]
}

// missingFeatures names what the kernel plane needs and the running kernel does not have.
func missingFeatures() (names []string) {
	for _, f := range Features() {
		if errors.Is(f.Err, ErrMissing) {
			names = append(names, f.Name)
		}
	}
	return names
}

// missingCapabilities names those that loading the programs takes, and this process does not have. Without
// CAP_PERFMON the verifier lets no program compute with pointers.
func missingCapabilities() (names []string) {
	for _, c := range []struct {
		name   string
		number int
	}{{"CAP_BPF", unix.CAP_BPF}, {"CAP_PERFMON", unix.CAP_PERFMON}, {"CAP_NET_ADMIN", unix.CAP_NET_ADMIN}} {
		if !Capable(c.number) {
			names = append(names, c.name)
		}
	}
	return names
}

func kernelRelease() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return "of this host"
	}
	return unix.ByteSliceToString(u.Release[:])
}

// hint tells what to do about the usual reasons that a kernel refuses something.
func hint(err error) error {
	switch {
	case errors.As(err, new(*RefusedError)): // says so itself
		return err
	case errors.Is(err, unix.EPERM), errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		return fmt.Errorf("%w: run as root, or with CAP_BPF, CAP_PERFMON and CAP_NET_ADMIN and a pin directory of one's own", err)
	case errors.Is(err, ebpf.ErrNotSupported), errors.Is(err, unix.ENOSYS):
		return fmt.Errorf("%w: this kernel was built without it; choose attach %q", err, plane.AttachSocket)
	}
	return err
}

// Feature is something that the kernel plane needs of the kernel.
type Feature struct {
	Name  string
	Since string // Linux version that has it first
	Err   error  // nil: it is there; else ErrMissing or what kept the probe from running
}

// ErrMissing says that the kernel does not have a feature.
var ErrMissing = ebpf.ErrNotSupported

// Features probes the running kernel. It needs CAP_BPF and CAP_NET_ADMIN, or root.
func Features() []Feature {
	return []Feature{
		{"XDP programs", "4.8", features.HaveProgramType(ebpf.XDP)},
		{"TC programs", "4.1", features.HaveProgramType(ebpf.SchedCLS)},
		{"program arrays", "4.2", features.HaveMapType(ebpf.ProgramArray)},
		{"ring buffers", "5.8", features.HaveMapType(ebpf.RingBuf)},
		{"mapped arrays", "5.5", features.HaveMapFlag(features.BPF_F_MMAPABLE)},
		{"boot-time clocks", "5.8", features.HaveProgramHelper(ebpf.XDP, asm.FnKtimeGetBootNs)},
		{"BPF timers", "5.15", features.HaveProgramHelper(ebpf.XDP, asm.FnTimerInit)},
		{"atomic operations that return a value", since("5.12", "5.18"), probeProgram(fetchingAtomic)},
		{"tail calls from programs with BPF-to-BPF calls", since("5.10", "6.0"), probeProgram(tailCallBesideCall)},
	}
}

// Capable reports whether this process has a capability, such as unix.CAP_BPF, or another that stands for it too.
func Capable(capability int) bool {
	var has [2]unix.CapUserData // the lower and the upper half of all
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &has[0]); err != nil {
		return true // the kernel tells, where it is refused something
	}
	holds := func(c int) bool { return has[c/32].Effective>>(c%32)&1 == 1 }
	ofAdmins := capability == unix.CAP_BPF || capability == unix.CAP_PERFMON
	return holds(capability) || ofAdmins && holds(unix.CAP_SYS_ADMIN)
}
