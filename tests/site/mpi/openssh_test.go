package mpi

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

var sshdPath = flag.String("sshd", "", "run OpenSSH's server from this `file` on the nodes of a lab")

// These are the configurations of OpenSSH. Their argument is the directory of the keys.
const (
	sshdConfig = "HostKey %[1]s/key\nAuthorizedKeysFile %[1]s/key.pub\nPidFile none\nStrictModes no\nPort 2222\nBanner %[1]s/banner\n"
	sshConfig  = "User owner\nIdentityFile %[1]s/key\nUserKnownHostsFile %[1]s/known_hosts\nStrictHostKeyChecking accept-new\nPort 2222\n"
)

// sshdScript runs sshd as the user nobody. In its mount namespace, that user has the name owner, a shell and a home.
const sshdScript = `exec unshare --mount sh -c 'mount --bind passwd /etc/passwd &&
	exec setpriv --reuid 65534 --regid 65534 --clear-groups $PWD/sshd -D -e -f sshd_config'`

// useOpenSSH starts sshd on every node, and replaces the lab's ssh by OpenSSH's. Each login prints a banner and a
// greeting without a line break, as on many sites.
func (r *rig) useOpenSSH() {
	r.Helper()
	client, err := exec.LookPath("ssh")
	must.Do(r, err)
	server, err := os.ReadFile(*sshdPath)
	must.Do(r, err)
	servers := newJob(r.TB, r.site)
	for name, text := range map[string]string{
		"sshd":        string(server),
		"sshd_config": fmt.Sprintf(sshdConfig, servers.Dir),
		"ssh_config":  fmt.Sprintf(sshConfig, servers.Dir),
		"passwd":      fmt.Sprintf("owner:*:65534:65534::%s:/bin/bash\n", servers.Dir),
		"banner":      "Authorized use only.\n",
	} {
		must.Do(r, servers.Write(name, text))
	}
	servers.expectExit(servers.start("n01", `chmod +x sshd && ssh-keygen -q -t ed25519 -N '' -f key &&
		{ export -p | grep -E ' (PATH|UCX_.*|HWLOC_.*)='; echo 'printf Welcome'; } > .bashrc`), 0)
	ssh := fmt.Sprintf("#!/bin/sh\nexec %s -F %s \"$@\"\n", client, servers.Path("ssh_config"))
	must.Do(r, os.WriteFile(filepath.Join(r.site.Dir, "programs", "ssh"), []byte(ssh), 0))
	servers.AsRoot = true
	for _, node := range r.site.Names() {
		servers.start(node, sshdScript)
	}
	servers.until("sshd listens on all nodes", func() bool {
		return strings.Count(servers.Printed(), "listening on 0.0.0.0") == len(r.site.Names())
	})
}

func startOpenSSHRig(t *testing.T, runtime jobs.Runtime) *rig {
	t.Helper()
	must.Suite(t, "private")
	r := startRig(t, runtime, shortGrace)
	r.useOpenSSH()
	return r
}

func TestPrivateClusterRestartsMPICHOverOpenSSH(t *testing.T) {
	r := startOpenSSHRig(t, withoutDaemons(jobs.MPICH))
	script := r.launch(withShortGrace(strings.Replace(documentedScript(t, "MPICH"), "run", "run --private", 1)))
	r.expectProtection()
	r.expectRestart(r.crash("n03"), "n01", "n02", "n04")
	r.expectResult(script)
	must.Do(t, r.AwaitNoRemains("n01", "n02", "n04"))
}

// TestPrivateClusterOverOpenSSHLeavesNothing ends one job with a refused login, one by killing its wrapper, and one by
// crashing the wrapper's host.
func TestPrivateClusterOverOpenSSHLeavesNothing(t *testing.T) {
	const line = "exec rollcall run --private --grace 1s --hostfile hosts -- "
	r := startOpenSSHRig(t, withoutMPI)
	must.Do(t, r.Write("ssh", fmt.Sprintf("#!/bin/sh\ncase $* in *n03*) user=-lstranger; esac\nexec %s/programs/ssh $user \"$@\"\n", r.site.Dir)))
	r.expectExit(r.start("n01", "chmod +x ssh; PATH=$PWD:$PATH "+line+"true"), 0)
	r.expectOutput("stranger@n03: Permission denied")
	must.Do(t, r.AwaitNoRemains(r.site.Names()...))

	start := func() *jobs.Script {
		r = newJob(t, r.site)
		wrapper := r.start("n01", line+"sh -c 'echo running; exec sleep 600'")
		r.expectOutput("running")
		if got := r.Printed(); got != "running\n" {
			t.Fatalf("the job has printed %q, want only its own line", got)
		}
		return wrapper
	}
	must.Do(t, start().Process.Kill())
	must.Do(t, r.AwaitNoRemains(r.site.Names()...))
	start()
	r.crash("n01")
	must.Do(t, r.AwaitNoRemains("n02", "n03", "n04"))
}
