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
	"rollcall/cmd/internal/job/private"
	"rollcall/cmd/internal/job/slurm"
)

// Most scripts continue after a launcher has failed, so a restart that cannot run on fewer nodes would count as a
// success. A restarted script therefore finds stand-ins first in its PATH: links to this program that have the names of
// the launchers. A stand-in runs its launcher, and reports the result to the wrapper. Its directory also contains:
//
//	failed.JOB   a named pipe for the failures that end the restart
//	good.JOB     a file that exists if a launcher has succeeded, or was ended on purpose
//	bad.JOB      a file that exists if a launcher has failed later, or if its result is not known
//	overlap.JOB  a file that exists if new steps must overlap an old one; the stand-in of such a step locks it
//	locked.HOST  a file that shows that the wrapper on that host holds a lock on the directory for as long as it runs
//
// JOB is the ID of the Slurm job, because a job that the script submits can inherit the PATH. Such a job outlasts the
// directory, so sbatch has a stand-in too, which only takes the directory out of PATH.

const (
	// standInVariable holds the directory of the stand-ins.
	standInVariable = "ROLLCALL_JOB_LAUNCHERS"
	// standInPrefix begins the name of such a directory. The dot hides it from a script that runs rm /tmp/*.
	standInPrefix = ".rollcall-launchers-"
	// standInParent is the preferred place of such a directory. Many scripts own their TMPDIR, and remove it.
	standInParent = "/tmp"
)

var (
	launcherNames = []string{"srun", "mpirun", "mpiexec"}
	standInNames  = append([]string{"sbatch"}, launcherNames...)
)

// standIns is the wrapper's end of a directory with stand-ins.
type standIns struct {
	dir, job string
	failures *os.File
	lock     *os.File // lock is the open directory, whose lock keeps sweepStandIns away.
}

// newStandIns creates the directory, and passes the first failure to fail.
func newStandIns(job string, mustOverlap bool, fail func(why string)) (*standIns, error) {
	sweepStandIns(standInParent)
	dir, err := os.MkdirTemp(standInParent, standInPrefix)
	if err != nil {
		dir, err = os.MkdirTemp("", standInPrefix)
	}
	if err != nil {
		return nil, fmt.Errorf("watch the script's launchers: %w", err)
	}
	s := &standIns{dir: dir, job: job}
	if s.lock, err = lockOwnDirectory(dir); err == nil { // Without the file, the directory is merely never swept.
		_ = os.WriteFile(lockMarker(dir), nil, 0o600)
	}
	if err := s.fill(mustOverlap); err != nil {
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

func (s *standIns) fill(mustOverlap bool) error {
	self, err := os.Executable()
	for _, name := range standInNames {
		if _, missing := proctree.LookPath(name); missing == nil { // Scripts test which launchers exist.
			err = cmp.Or(err, os.Symlink(self, filepath.Join(s.dir, name)))
		}
	}
	if mustOverlap {
		err = cmp.Or(err, os.WriteFile(s.path("overlap"), nil, 0o600))
	}
	pipe := s.path("failed")
	if err = cmp.Or(err, syscall.Mkfifo(pipe, 0o600)); err == nil {
		s.failures, err = os.OpenFile(pipe, os.O_RDWR, 0)
	}
	return err
}

// path returns the path of one of the job's files in the directory.
func (s *standIns) path(name string) string { return filepath.Join(s.dir, name+"."+s.job) }

func (s *standIns) has(name string) bool { _, err := os.Stat(s.path(name)); return err == nil }

// haveAllSucceeded reports whether the script has run launchers, and none of them has failed. The script's own failure
// then has another cause than the restart. It accepts a nil receiver.
func (s *standIns) haveAllSucceeded() bool { return s != nil && s.has("good") && !s.has("bad") }

// addTo returns an environment in which a command finds the stand-ins.
func (s *standIns) addTo(env []string) []string {
	return withVariables(env, map[string]string{standInVariable: s.dir, "PATH": s.dir + ":" + cmp.Or(os.Getenv("PATH"), "/usr/bin:/bin")})
}

// close accepts a nil receiver.
func (s *standIns) close() {
	if s != nil {
		s.failures.Close()
		_ = os.RemoveAll(s.dir)
		s.lock.Close()
	}
}

// sweepStandIns removes the user's stand-ins whose wrapper was killed on this host. The keepers of a private cluster
// call it when they end, so that nothing of their job remains.
func sweepStandIns(parent string) {
	dirs, _ := filepath.Glob(filepath.Join(parent, standInPrefix+"*")) // The pattern is valid.
	for _, dir := range dirs {
		if strings.Trim(strings.TrimPrefix(filepath.Base(dir), standInPrefix), "0123456789") != "" {
			continue // MkdirTemp appends only digits, so this is a user's copy.
		}
		if _, err := os.Lstat(lockMarker(dir)); err != nil {
			continue
		}
		if lock, err := lockOwnDirectory(dir); err == nil {
			_ = os.RemoveAll(dir)
			lock.Close()
		}
	}
}

// lockMarker returns the path of the file locked.HOST. Hosts that share a directory do not see each other's locks on it.
func lockMarker(dir string) string {
	host, _ := os.Hostname() // Linux always has one.
	return filepath.Join(dir, "locked."+host)
}

// lockOwnDirectory opens and locks a directory, unless it is a link, belongs to another user, or is locked already.
func lockOwnDirectory(path string) (*os.File, error) {
	dir, err := private.OpenOwn(path, syscall.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

// IsStandIn reports whether this program was started under the name of a launcher or of sbatch.
func IsStandIn(program string) bool { return slices.Contains(standInNames, filepath.Base(program)) }

// StandIn runs the launcher that argv names. If the restart is to blame for a failure, StandIn notifies the wrapper,
// and waits for a signal, because the script must not continue.
func StandIn(argv []string, stderr io.Writer) Result {
	runtime.LockOSThread() // proctree.Start needs this.
	s := &setup{log: newLogger(stderr)}
	defer s.log.flush()
	files := &standIns{dir: os.Getenv(standInVariable), job: os.Getenv("SLURM_JOB_ID")}
	argv[0] = filepath.Base(argv[0])
	if err := hideStandIns(argv[0]); err != nil {
		return s.reportFailedStart(err)
	}
	if !slices.Contains(launcherNames, argv[0]) {
		return s.reportFailedStart(proctree.Become(argv, withoutStandIns(os.Environ())))
	}
	signals, line := proctree.Signals(), launch.Quote(argv)
	argv, env, err := files.overlap(argv, os.Environ())
	if err != nil && files.reportFailure(line, "would share the resources of another step, because Slurm has not released those of an old one") {
		return Result{Signal: (<-signals).(syscall.Signal)}
	}
	l := &launcherRun{files: files, hasStep: !launch.IsSrun(argv)}
	if err := l.run(argv, env, signals); err != nil {
		return s.reportFailedStart(err)
	}
	if l.blamesRestart() && len(signals) == 0 && files.reportFailure(line, "did not succeed") {
		<-signals
	}
	return resultOf(l.tree)
}

// overlap adapts a launcher if an old step still holds resources. Such a launcher waits for no other step, so overlap
// fails if another one runs. The lock lasts until the process exits.
func (s *standIns) overlap(argv, env []string) (_, _ []string, _ error) {
	lock, missing := syscall.Open(s.path("overlap"), syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if missing != nil {
		return argv, env, nil
	}
	if launch.IsSrun(argv) {
		argv = launch.Overlap(argv)
	}
	return argv, slurm.Overlapping(env), syscall.Flock(lock, syscall.LOCK_EX|syscall.LOCK_NB)
}

// record creates one of the job's files. The directory is gone if the wrapper has ended.
func (s *standIns) record(name string) {
	if s.has("failed") {
		_ = os.WriteFile(s.path(name), nil, 0o600)
	}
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

// reportFailure reports whether a wrapper has received the failure of a launcher's command line.
func (s *standIns) reportFailure(line, what string) bool {
	f, err := os.OpenFile(s.path("failed"), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = fmt.Fprintf(f, "the script's command %.200q %s\n", line, what)
	return err == nil
}
