package job

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/slurm"
)

// Most scripts continue after a launcher has failed, so a restart that cannot run on fewer nodes would count as a
// success. A restarted script therefore finds stand-ins first in its PATH: links to this program that have the names of
// the launchers. A stand-in runs its launcher, and reports a failure to the wrapper. Its directory also contains:
//
//	failed.JOB   a named pipe for those reports
//	overlap.JOB  a file that exists if new steps must overlap an old one
//
// JOB is the ID of the Slurm job, because a job that the script submits can inherit the PATH. Such a job outlasts the
// directory, so sbatch has a stand-in too, which only takes the directory out of PATH.

const (
	// standInVariable holds the directory of the stand-ins.
	standInVariable = "ROLLCALL_JOB_LAUNCHERS"
	// standInPrefix begins the name of such a directory. The dot hides it from a script that runs rm /tmp/*.
	standInPrefix = ".rollcall-launchers-"
)

var (
	launcherNames = []string{"srun", "mpirun", "mpiexec"}
	standInNames  = append([]string{"sbatch"}, launcherNames...)
)

// standIns is the wrapper's end of a directory with stand-ins.
type standIns struct {
	dir      string
	failures *os.File
}

// newStandIns creates the directory, and passes the first failure to fail.
func newStandIns(job string, mustOverlap bool, fail func(why string)) (*standIns, error) {
	dir, err := os.MkdirTemp("/tmp", standInPrefix) // Many scripts own their TMPDIR, and remove it.
	if err != nil {
		dir, err = os.MkdirTemp("", standInPrefix)
	}
	if err != nil {
		return nil, fmt.Errorf("watch the script's launchers: %w", err)
	}
	s := &standIns{dir: dir}
	if err := s.fill(job, mustOverlap); err != nil {
		s.close()
		return nil, fmt.Errorf("watch the script's launchers: %w", err)
	}
	go func() {
		if lines := bufio.NewScanner(s.failures); lines.Scan() {
			fail(lines.Text())
		}
	}()
	return s, nil
}

func (s *standIns) fill(job string, mustOverlap bool) error {
	self, err := os.Executable()
	for _, name := range standInNames {
		if _, missing := proctree.LookPath(name); missing == nil { // Scripts test which launchers exist.
			err = cmp.Or(err, os.Symlink(self, filepath.Join(s.dir, name)))
		}
	}
	if mustOverlap {
		err = cmp.Or(err, os.WriteFile(filepath.Join(s.dir, "overlap."+job), nil, 0o600))
	}
	pipe := filepath.Join(s.dir, "failed."+job)
	if err = cmp.Or(err, syscall.Mkfifo(pipe, 0o600)); err == nil {
		s.failures, err = os.OpenFile(pipe, os.O_RDWR, 0)
	}
	return err
}

// addTo returns an environment in which a command finds the stand-ins.
func (s *standIns) addTo(env []string) []string {
	return withVariables(env, map[string]string{standInVariable: s.dir, "PATH": s.dir + ":" + cmp.Or(os.Getenv("PATH"), "/usr/bin:/bin")})
}

// close accepts a nil receiver.
func (s *standIns) close() {
	if s != nil {
		s.failures.Close()
		_ = os.RemoveAll(s.dir)
	}
}

// IsStandIn reports whether this program was started under the name of a launcher or of sbatch.
func IsStandIn(program string) bool { return slices.Contains(standInNames, filepath.Base(program)) }

// StandIn runs the launcher that argv names. If that fails by itself, StandIn notifies the wrapper, and waits for a
// signal, because the script must not continue.
func StandIn(argv []string, stderr io.Writer) Result {
	runtime.LockOSThread() // proctree.Start needs this.
	s := &setup{log: newLogger(stderr)}
	defer s.log.flush()
	file := func(name string) string {
		return filepath.Join(os.Getenv(standInVariable), name+"."+os.Getenv("SLURM_JOB_ID"))
	}
	argv[0] = filepath.Base(argv[0])
	if err := hideStandIns(argv[0]); err != nil {
		return s.reportFailedStart(err)
	}
	env := os.Environ()
	if !slices.Contains(launcherNames, argv[0]) {
		return s.reportFailedStart(proctree.Become(argv, withoutStandIns(env)))
	}
	if _, err := os.Stat(file("overlap")); err == nil {
		mayOverlap := true
		if launch.IsSrun(argv) {
			argv, mayOverlap = launch.Overlap(argv)
		}
		if mayOverlap {
			env = slurm.Overlapping(env)
		}
	}
	signals, children := proctree.Signals(), childSignals()
	tree, err := proctree.Start(argv, env, uintptr(syscall.Stdin))
	if err != nil {
		return s.reportFailedStart(err)
	}
	wasSignaled := false
	for !tree.Exited {
		select {
		case received := <-signals:
			wasSignaled = true
			tree.Forward(received.(syscall.Signal))
		case <-children:
			tree.Reap()
		}
	}
	if tree.Status != 0 && !wasSignaled && len(signals) == 0 && reportFailure(file("failed"), argv) {
		<-signals
	}
	return resultOf(tree)
}

// hideStandIns takes the stand-ins out of PATH. It fails unless that leaves a real launcher of the given name.
func hideStandIns(name string) error {
	isStandIn := func(dir string) bool { return strings.HasPrefix(filepath.Base(dir), standInPrefix) }
	_ = os.Setenv("PATH", strings.Join(slices.DeleteFunc(filepath.SplitList(os.Getenv("PATH")), isStandIn), ":"))
	path, err := proctree.LookPath(name)
	if err != nil {
		return err
	}
	found, _ := os.Stat(path)
	if self, _ := os.Stat("/proc/self/exe"); os.SameFile(found, self) {
		return errors.New(path + " is a link to rollcall; remove it")
	}
	return nil
}

// withoutStandIns returns the environment for a job that outlasts the stand-ins. It must follow hideStandIns.
func withoutStandIns(env []string) (kept []string) {
	dir := os.Getenv(standInVariable)
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		for _, program := range standInNames {
			if link := filepath.Join(dir, program); dir != "" && strings.Contains(value, link) {
				path, _ := proctree.LookPath(program)
				value = strings.ReplaceAll(value, link, cmp.Or(path, program))
			}
		}
		if name != standInVariable {
			kept = append(kept, name+"="+value)
		}
	}
	return kept
}

// reportFailure reports whether a wrapper has received the failure of a launcher.
func reportFailure(pipe string, argv []string) bool {
	f, err := os.OpenFile(pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = fmt.Fprintf(f, "the script's command %.200q did not succeed\n", launch.Quote(argv))
	return err == nil
}
