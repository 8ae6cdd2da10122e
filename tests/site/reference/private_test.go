package reference

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// privateDelayMax is how much later a job may restart in a private cluster than with the site's daemons.
const privateDelayMax = 2 * time.Second

// protectJobPrivately stops Rollcall's units, and lets a user follow the README. A node of the job then loses power.
// The stage compares the restart with that of crashNode, which it runs first if necessary.
func (s *site) protectJobPrivately() {
	if s.restartTime == 0 {
		s.crashNode()
	}
	s.run(head, "systemctl stop rollcall-slurm")
	s.runOn(allNodes, "systemctl stop rollcalld rollcall-ports")
	shellLine, scriptLine := s.readmeLines()
	j := s.startPrivateJob(scriptWith(scriptLine), s.unpackArchive(shellLine))
	s.expectPrivateCluster(computeNodes)
	withSite, withPrivate := s.restartTime, j.timeRestart()
	s.note("the ranks restarted after %v with the site's daemons, and after %v with a private cluster", withSite, withPrivate)
	if withPrivate > withSite+privateDelayMax {
		s.Errorf("the private cluster delays the restart by %v, want at most %v", withPrivate-withSite, privateDelayMax)
	}
	// Slurm kills the steps of a node that it sets DOWN, which must harm neither the job nor its cluster.
	s.await("sinfo --noheader --states=down --format='%N %E'", victim+" Not responding")
	j.awaitProgress(2)
	s.expectPrivateCluster(survivors[1:])
	j.finish(0, "3", "2")
	s.expectNothingRemains(survivors)

	s.runOn(survivors, "systemctl start rollcalld")
	s.run(head, "systemctl start rollcall-slurm")
	must.Do(s, s.powerOn(victim))
	s.awaitAllNodes()
}

// startPrivateJob submits a script with a PATH. It tries again if the job's cluster has missed the time limit of its
// start while other programs have overloaded the computer.
func (s *site) startPrivateJob(script, path string) (j *job) {
	attempts := 0
	must.Retry(s.T, func() string {
		attempts++
		j = s.submitScript(fmt.Sprintf("private-%d", attempts), script, "export PATH="+path, "--nodes=3")
		j.awaitProgress(1)
		var info unix.Sysinfo_t
		must.Do(s, unix.Sysinfo(&info))
		load := int(info.Loads[0] >> unix.SI_LOAD_SHIFT)
		output := s.run(head, "cat "+j.dir+"/output")
		if !startTimeout.MatchString(output) || load <= 2*len(allNodes) {
			return ""
		}
		j.release()
		return fmt.Sprintf("at a load of %d, the wrapper reported: %s", load, startTimeout.FindString(output))
	})
	return j
}

var startTimeout = regexp.MustCompile(`start a private cluster: .*(had not \w+ after \w+|timeout|deadline exceeded)`)

// readmeLines returns the README's two lines for users without an administrator.
func (s *site) readmeLines() (forShell, forScript string) {
	readme, err := os.ReadFile("../../../README.md")
	must.Do(s, err)
	pattern := regexp.MustCompile(`(?m)^    (tar .*)\n    (eval .*--private.*)$`)
	lines := pattern.FindStringSubmatch(string(readme))
	if lines == nil {
		s.Fatalf("README.md has no lines that match %s", pattern)
	}
	return lines[1], lines[2]
}

// unpackArchive copies the archive to the user's home, runs the line there, and returns the user's PATH afterwards.
// The compute nodes then read the commands once, because the emulated network would need much of the time in which a
// private cluster must start.
func (s *site) unpackArchive(line string) string {
	archive := fileIn(s.T, *newPackages, "*.tar.gz")
	content, err := os.ReadFile(archive)
	must.Do(s, err)
	s.write(head, "/home/user1/"+filepath.Base(archive), "644", string(content))
	path := s.runAsUser(line + "\necho $PATH")
	began := time.Now()
	s.runOn(computeNodes, "setpriv --reuid user1 cat /home/user1/rollcall/bin/* >/dev/null")
	s.note("the compute nodes have read the commands in %v", time.Since(began).Round(time.Second))
	return path
}

// expectPrivateCluster checks that each node has a private cluster's directory and port, and a daemon from the archive.
func (s *site) expectPrivateCluster(nodes []string) {
	s.Helper()
	const listParts = `
		find /tmp -maxdepth 1 -user user1 -type d -name 'rollcall-private-*' -printf 'directory\n'
		ss --no-header --listening --tcp 'sport >= 63100' | sed 's/.*/port/'
		for pid in $(pgrep --uid user1 --exact rollcalld); do readlink /proc/$pid/exe; done`
	want := []string{"directory", "port", "/home/user1/rollcall/bin/rollcalld"}
	for i, got := range s.runOn(nodes, listParts) {
		if diff := cmp.Diff(want, strings.Split(got, "\n")); diff != "" {
			s.Fatalf("the private cluster is not complete on %s (-want +got):\n%s", nodes[i], diff)
		}
	}
}

// expectNothingRemains checks that the nodes have no process or local file of the user, no port of a private cluster,
// and no cgroup of a job.
func (s *site) expectNothingRemains(nodes []string) {
	s.Helper()
	const listRemains = `
		pgrep --uid user1 --list-full || [ $? = 1 ]
		find / /tmp /run /dev/shm -xdev -path /home -prune -o -user user1 -print
		ss --no-header --listening --tcp --udp 'sport >= 63100'
		find /sys/fs/cgroup -name 'job_*'`
	for i, remains := range s.runOn(nodes, listRemains) {
		if remains != "" {
			s.Errorf("the job has left this on %s:\n%s", nodes[i], remains)
		}
	}
}
