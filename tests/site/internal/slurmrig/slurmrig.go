// Package slurmrig configures and starts Slurm on the nodes of a lab, with all its files in one directory. Its
// partitions are hidden, and salloc runs the user's shell in the interactive step, as at many sites.
package slurmrig

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/must"
)

// Slurm describes a Slurm cluster. Its programs must run as root, with Env in their environment.
type Slurm struct {
	Dir        string // Dir is the directory for Slurm's files and for slurm.toml, the settings of rollcall slurm.
	Controller string // Controller is the lab node that runs slurmctld.

	// NodeDir is a path at which each node sees a directory of its own. If it is set, each node runs its own munged.
	// Otherwise all use the controller's, with which Slurm 26.05 cannot start a step on several nodes.
	NodeDir string

	// Settings holds the test's lines of slurm.conf, which must define SlurmctldHost, the nodes and the partitions.
	Settings string

	// UsesCgroups selects Slurm's default way of tracking processes, if this host has the freezer of cgroup v1. The rig
	// cannot use cgroup v2, because Slurm then needs systemd. Launch must pass its arguments to a shell.
	UsesCgroups bool

	// Home prepares the cluster for jobs with --export=NONE, unless it is empty. Such a job gets its environment from the
	// file .profile in this directory. Launch must pass its arguments to a shell.
	Home string

	// TaskEnv holds variables that every task gets if Home is set, whatever its job exports.
	TaskEnv []string
	// TaskPath is the PATH of such a task if its job exports none. Without one, srun finds no program by its name.
	TaskPath string

	// Name returns Slurm's name for a lab node.
	Name func(node string) string

	// Launch starts a program in the background on a lab node, and stops it when the test ends.
	Launch func(node, program string, args ...string)

	freezer string // freezer is the cgroup below which each node has its own, or empty.
}

const commonSettings = `ClusterName=lab
SlurmUser=root
AuthInfo=socket=%[3]s
SlurmctldPidFile=%[1]s/slurmctld.pid
SlurmdPidFile=%[1]s/%%n.pid
StateSaveLocation=%[1]s/state
SlurmdSpoolDir=%[1]s/%%n
ProctrackType=proctrack/%[2]s
TaskPlugin=task/none
ReturnToService=0
LaunchParameters=use_interactive_step
PartitionName=DEFAULT Hidden=YES
`

// mungeTimeout limits the wait for munged to start.
const mungeTimeout = 3 * time.Minute

// Env returns the environment variable with which Slurm's programs find the configuration in dir.
func Env(dir string) string { return "SLURM_CONF=" + filepath.Join(dir, "slurm.conf") }

func (s *Slurm) path(name string) string { return filepath.Join(s.Dir, name) }

// Start writes the configuration, and starts the controller and a slurmd on each of the lab nodes. It does not wait
// until the nodes have registered.
func (s *Slurm) Start(t testing.TB, nodes []string) {
	t.Helper()
	tracking, cgroups := "linuxproc", "CgroupPlugin=cgroup/v1\n" // This plugin needs nothing from the host.
	if s.UsesCgroups && s.createFreezer(t) {
		tracking, cgroups = "cgroup", cgroups+"CgroupMountpoint="+s.path("cgroup")+"\n"
	}
	for name, text := range map[string]string{
		"slurm.conf":  fmt.Sprintf(commonSettings, s.Dir, tracking, s.mungeSocket()) + s.writeTaskProlog(t) + s.Settings,
		"cgroup.conf": cgroups,
		"slurm.toml":  fmt.Sprintf("state_dir = %q\n", s.Dir),
	} {
		must.Do(t, os.WriteFile(s.path(name), []byte(text), 0o644))
	}
	if s.Home != "" {
		s.writeUsers(t)
	}
	must.Do(t, os.WriteFile(s.path("munge.key"), []byte(rand.Text()+rand.Text()), 0o600))
	must.Do(t, os.Mkdir(s.path("state"), 0o700))
	s.StartController(t)
	for _, node := range nodes {
		if s.NodeDir != "" && node != s.Controller {
			s.StartMunged(t, node)
		}
		s.StartSlurmd(t, node)
	}
}

// writeTaskProlog writes the program that sets the variables of tasks, and returns its line of slurm.conf.
func (s *Slurm) writeTaskProlog(t testing.TB) string {
	if s.Home == "" {
		return ""
	}
	script := "#!/bin/sh\nprintenv PATH >/dev/null || echo export PATH='" + s.TaskPath + "'\n"
	for _, variable := range s.TaskEnv {
		script += "echo 'export " + variable + "'\n"
	}
	must.Do(t, os.WriteFile(s.path("task-prolog"), []byte(script), 0o755))
	return "TaskProlog=" + s.path("task-prolog") + "\n"
}

// homeAndShell matches the last two fields of each line in /etc/passwd.
var homeAndShell = regexp.MustCompile(`(?m):[^:\n]*:[^:\n]*$`)

// writeUsers writes the file that slurmd sees as /etc/passwd.
func (s *Slurm) writeUsers(t testing.TB) {
	users, err := os.ReadFile("/etc/passwd")
	must.Do(t, err)
	must.Do(t, os.WriteFile(s.path("passwd"), homeAndShell.ReplaceAllLiteral(users, []byte(":"+s.Home+":/bin/bash")), 0o644))
}

// StartController starts munged and slurmctld on the controller. Call it again after that node has rebooted.
func (s *Slurm) StartController(t testing.TB) {
	t.Helper()
	s.StartMunged(t, s.Controller)
	must.Do(t, os.RemoveAll(s.path("slurmctld.pid"))) // slurmctld would signal the process with that ID.
	s.Launch(s.Controller, "slurmctld", "-D")
}

func (s *Slurm) mungeSocket() string { return filepath.Join(cmp.Or(s.NodeDir, s.Dir), "munge.socket") }

// StartMunged starts munged, and waits for the file with its process ID, which munged writes once it listens.
// With NodeDir, a node needs it before it can run Slurm's commands.
func (s *Slurm) StartMunged(t testing.TB, node string) {
	t.Helper()
	own := s.path("munged-" + node)
	must.Do(t, os.RemoveAll(own+".pid"))
	s.Launch(node, "munged", "--foreground", "--force", "--key-file="+s.path("munge.key"), "--socket="+s.mungeSocket(),
		"--pid-file="+own+".pid", "--log-file="+own+".log", "--seed-file="+own+".seed")
	must.Await(t, mungeTimeout, "munged listens", func() bool { _, err := os.Stat(own + ".pid"); return err == nil })
}

// StartSlurmd starts slurmd on a lab node, with additional flags.
func (s *Slurm) StartSlurmd(t testing.TB, node string, flags ...string) {
	t.Helper()
	spool := s.path(s.Name(node))
	must.Do(t, os.MkdirAll(spool, 0o700))
	must.Do(t, os.Chmod(spool, os.ModeSticky|0o777)) // A test may also use it as the TmpFS of unprivileged jobs.
	args := append([]string{"-D", "-N", s.Name(node)}, flags...)
	var mounts string
	if s.freezer != "" {
		own := filepath.Join(s.freezer, node)
		must.Do(t, os.MkdirAll(own, 0o755))
		mounts += fmt.Sprintf("mount --bind %s %s && ", own, s.path("cgroup/freezer"))
	}
	if s.Home != "" {
		mounts += fmt.Sprintf("mount --bind %s /etc/passwd && ", s.path("passwd"))
	}
	if mounts == "" {
		s.Launch(node, "slurmd", args...)
		return
	}
	s.Launch(node, "unshare", "--mount", "sh", "-c", "'"+mounts+"exec slurmd "+strings.Join(args, " ")+"'")
}

// createFreezer reports whether it has created a cgroup for the cluster. It removes the cgroup when the test ends.
func (s *Slurm) createFreezer(t testing.TB) bool {
	const root = "/sys/fs/cgroup/freezer"
	_, err := os.Stat(root + "/tasks")
	if err == nil {
		s.freezer, err = os.MkdirTemp(root, "rollcall-test-")
	}
	if err != nil {
		t.Logf("Slurm tracks processes without cgroups: %v", err)
		return false
	}
	must.Do(t, errors.Join(os.Chmod(s.freezer, 0o755), os.MkdirAll(s.path("cgroup/freezer"), 0o755)))
	t.Cleanup(func() {
		must.Await(t, time.Minute, "the cgroups are removed", func() bool { return removeCgroup(s.freezer) })
	})
	return true
}

// removeCgroup kills the processes in a cgroup and below it, and reports whether the cgroup is gone.
func removeCgroup(dir string) bool {
	_ = os.WriteFile(filepath.Join(dir, "freezer.state"), []byte("THAWED"), 0)
	members, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	for member := range strings.FieldsSeq(string(members)) {
		if pid, _ := strconv.Atoi(member); pid > 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			removeCgroup(filepath.Join(dir, e.Name()))
		}
	}
	return os.Remove(dir) == nil
}
