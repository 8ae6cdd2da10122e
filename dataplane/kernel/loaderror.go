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

// RefusedError explains why the running kernel rejects the BPF programs, and what to do about it.
type RefusedError struct {
	Reason  string // for example "ring buffers are missing in Linux 5.4.0"
	Remedy  string
	Program string   // the program that the verifier rejected, or "" for other failures
	Log     []string // the last lines of the verifier's log
	cause   error
}

func (e *RefusedError) Error() string { return e.Reason + ": " + e.Remedy }

func (e *RefusedError) Unwrap() error { return e.cause }

// Try loads all BPF programs of the kernel data plane and unloads them again. It returns how long loading took, or a
// *RefusedError.
func Try() (time.Duration, error) { return tryHooks(hookXDP, hookTC) }

// TryFor is like Try, but loads only the programs that an attach mode needs. Mode auto needs those of mode tc.
func TryFor(attach string) (time.Duration, error) {
	if attach == plane.AttachNative || attach == plane.AttachGeneric {
		return tryHooks(hookXDP)
	}
	return tryHooks(hookTC)
}

func tryHooks(hooks ...*hook) (time.Duration, error) {
	began := time.Now()
	allowLockedMemory()
	spec, err := builtInPrograms(object, supportsXDPFrags())
	if err != nil {
		return 0, err
	}
	programs := append(basePrograms(), progTick)
	for _, h := range hooks {
		programs = append(programs, h.programs...)
	}
	coll, err := loadPrograms(withPrograms(spec, programs...), nil)
	if err != nil {
		return 0, err
	}
	took := time.Since(began)
	coll.Close()
	return took, nil
}

// allowLockedMemory lifts RLIMIT_MEMLOCK if this process may do so. Before Linux 5.11, maps and programs count against
// that limit, and a shell's default is too low for them.
func allowLockedMemory() {
	_ = unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY})
}

// loadPrograms loads the programs and creates their maps, reusing the maps in keep.
func loadPrograms(spec *ebpf.CollectionSpec, keep map[string]*ebpf.Map) (*ebpf.Collection, error) {
	coll, err := ebpf.NewCollectionWithOptions(spec, ebpf.CollectionOptions{MapReplacements: keep})
	if err != nil {
		return nil, explainLoadError(err, kernelRelease(), missingFeatures(), missingCapabilities())
	}
	return coll, nil
}

// explainLoadError finds the root cause of a load error. The error itself often shows only where a problem was first
// noticed, so missing kernel features take precedence, followed by missing capabilities.
func explainLoadError(err error, release string, features, capabilities []string) error {
	refused := &RefusedError{cause: err}
	verifier := (*ebpf.VerifierError)(nil)
	forbidden := errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES)
	switch {
	case len(features) > 0:
		refused.Reason = fmt.Sprintf("%s are missing in Linux %s", strings.Join(features, " and "), release)
		refused.Remedy = "use Linux " + firstVersion("5.10", "6.0") +
			" or later with CONFIG_DEBUG_INFO_BTF and the BPF JIT enabled (net.core.bpf_jit_enable); until then " + socketOnlyRemedy
	case forbidden && len(capabilities) > 0:
		refused.Reason = "this process cannot load the BPF programs without " + strings.Join(capabilities, " and ")
		refused.Remedy = "run it as root, or grant the missing capabilities"
	case errors.Is(err, unix.EPERM):
		refused.Reason = "the kernel does not allow even root to load BPF programs here"
		refused.Remedy = "check for a container or /sys/kernel/security/lockdown; otherwise " + socketOnlyRemedy
	case errors.As(err, &verifier):
		refused.Program, refused.Log = rejectedProgram(err), verifierReason(verifier.Log)
		refused.Reason = fmt.Sprintf("the verifier of Linux %s rejects program %s: %s", release, refused.Program, refused.Log[len(refused.Log)-1])
		refused.Remedy = "run a kernel that Rollcall is tested on (5.10, 6.1, 6.12, 6.18, 7.3, AlmaLinux 8.10, 9.2, 9.6); otherwise " +
			socketOnlyRemedy
	default:
		refused.Reason = fmt.Sprintf("Linux %s rejects the BPF programs: %v", release, err)
		refused.Remedy = socketOnlyRemedy
	}
	return refused
}

const socketOnlyRemedy = "only attach = \"socket\" works"

// rejectedProgram extracts the program's name from a load error.
func rejectedProgram(err error) string {
	_, after, _ := strings.Cut(err.Error(), "program ")
	name, _, _ := strings.Cut(after, ":")
	return name
}

// verifierSummary matches the summary lines that end every verifier log.
var verifierSummary = regexp.MustCompile(`^(processed |verification time |stack depth |subprog [0-9]+ .* insns_self )`)

// verifierReason returns the last lines of a verifier log, which give the reason for the rejection. It returns at least
// one line.
func verifierReason(log []string) []string {
	log = slices.DeleteFunc(slices.Clone(log), func(line string) bool {
		return strings.TrimSpace(line) == "" || verifierSummary.MatchString(line)
	})
	if len(log) == 0 {
		return []string{"the verifier gave no reason"}
	}
	return log[max(0, len(log)-5):]
}

// missingFeatures lists the required features that the running kernel lacks.
func missingFeatures() (names []string) {
	for _, f := range Features() {
		if errors.Is(f.Err, ErrMissing) {
			names = append(names, f.Name)
		}
	}
	return names
}

// missingCapabilities lists the capabilities that loading needs and this process lacks. Without CAP_PERFMON, the
// verifier forbids pointer arithmetic.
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
		return "(unknown release)"
	}
	return unix.ByteSliceToString(u.Release[:])
}

// addRemedy adds advice to common permission and support errors.
func addRemedy(err error) error {
	switch {
	case errors.As(err, new(*RefusedError)): // It already has a remedy.
		return err
	case errors.Is(err, unix.EPERM) && os.Geteuid() == 0:
		if missing := missingCapabilities(); len(missing) > 0 {
			return fmt.Errorf("%w: grant this process %s", err, strings.Join(missing, " and "))
		}
		return fmt.Errorf("%w: this process is root, so check for restrictions by its systemd unit, a container or a security module", err)
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		return fmt.Errorf("%w: run as root, or with CAP_BPF, CAP_PERFMON and CAP_NET_ADMIN and a pin directory that this user owns", err)
	case errors.Is(err, ebpf.ErrNotSupported), errors.Is(err, unix.ENOSYS):
		return fmt.Errorf("%w: this kernel was built without that feature; choose attach %q", err, plane.AttachSocket)
	}
	return err
}

// Feature is a kernel feature that the kernel data plane needs.
type Feature struct {
	Name  string
	Since string // the first Linux version that has it
	Err   error  // nil if present, ErrMissing if absent, or the error that prevented the probe
}

// ErrMissing reports that the kernel lacks a feature.
var ErrMissing = ebpf.ErrNotSupported

// Features probes the running kernel. It needs CAP_BPF and CAP_NET_ADMIN, or root.
func Features() []Feature {
	needed := []Feature{
		{"XDP programs", "4.8", features.HaveProgramType(ebpf.XDP)},
		{"TC programs", "4.1", features.HaveProgramType(ebpf.SchedCLS)},
		{"program arrays", "4.2", features.HaveMapType(ebpf.ProgramArray)},
		{"ring buffers", "5.8", features.HaveMapType(ebpf.RingBuf)},
		{"mapped arrays", "5.5", features.HaveMapFlag(features.BPF_F_MMAPABLE)},
		{"boot-time clocks", "5.8", features.HaveProgramHelper(ebpf.XDP, asm.FnKtimeGetBootNs)},
		{"global functions", "5.6", probeProgram(globalCallWithContext)},
		{"redirects through the neighbor table", "5.10", features.HaveProgramHelper(ebpf.SchedCLS, asm.FnRedirectNeigh)},
		{"tail calls from programs with BPF-to-BPF calls", firstVersion("5.10", "6.0"), probeProgram(tailCallWithSubprogram)},
	}
	if !atomicsAreBarriers {
		needed = append(needed, Feature{"atomic operations that return a value", firstVersion("5.12", "5.18"), probeFetchingAtomics()})
	}
	return needed
}

// Capable reports whether this process has a capability, such as unix.CAP_BPF, or another that implies it.
func Capable(capability int) bool {
	var has [2]unix.CapUserData // the low and high 32 bits
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &has[0]); err != nil {
		return true // Assume so. A later system call reports a missing capability.
	}
	holds := func(c int) bool { return has[c/32].Effective>>(c%32)&1 == 1 }
	impliedByAdmin := capability == unix.CAP_BPF || capability == unix.CAP_PERFMON
	return holds(capability) || impliedByAdmin && holds(unix.CAP_SYS_ADMIN)
}
