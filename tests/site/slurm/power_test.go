package slurm

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// virtualHost has a node run virtual machines. It is one line, since it comes before other keys.
const virtualHost = `virtual = { hosts = "n01", bridge = "machines", addresses = "10.79.0.0/24", cpus = 4, memory = "2G", ` +
	`images = "%[1]s/images", dir = "%[1]s/vmd" }`

// saving has Slurm switch virtual machines on and off.
const saving = `SlurmctldParameters=cloud_reg_addrs,power_save_interval=1
ResumeProgram=%[1]s/resume
ResumeFailProgram=%[1]s/resume-fail
SuspendProgram=%[1]s/suspend
TreeWidth=65533
PrivateData=cloud
NodeName=mpi[1-2] CPUs=1 State=CLOUD
PartitionName=virtual Nodes=mpi[1-2] SuspendTime=2 SuspendTimeout=5 ResumeTimeout=%[2]d
`

// inMachine is what a machine is there for.
const inMachine = `#!/bin/sh
export SLURM_CONF=%[1]s/slurm.conf PATH=/usr/sbin:$PATH
ip route add default via 10.79.0.254
mkdir -p /run %[1]s/$(hostname)
cp /slurm/* %[1]s
chmod 400 %[1]s/munge.key
munged --force --key-file=%[1]s/munge.key --socket=%[1]s/munge.socket --pid-file=/run/munged.pid --log-file=/run/munged.log --seed-file=/run/munged.seed
exec slurmd -D -N $(hostname)
`

// asSlurm has a program of Slurm's find the lab's daemon, which is not at its usual place.
const asSlurm = `#!/bin/sh
export PATH=%s:$PATH ROLLCALL_SOCKET=%s
exec %s "$@"
`

// virtual is a host of machines for Slurm, which waits so many seconds for one.
func virtual(patience int) options {
	return options{
		nodes:    1,
		rollcall: func(r *rig) string { return fmt.Sprintf(virtualHost, r.dir) },
		slurm: func(r *rig) string {
			for _, name := range []string{"resume", "resume-fail", "suspend"} {
				script, err := filepath.Abs("../../../cmd/internal/cli/slurm/" + name + ".sh")
				r.must(err)
				r.must(os.WriteFile(r.path(name), fmt.Appendf(nil, asSlurm, r.binaries, r.socket("n01"), script), 0o755))
			}
			return fmt.Sprintf(saving, r.dir, patience)
		},
	}
}

// TestPower has Slurm start a virtual machine for a job, and stop it when it has nothing to do.
func TestPower(t *testing.T) {
	r := stand(t, virtual(600))
	r.image()
	r.ask("sh", "-ec", "ip link add machines type bridge; ip link set machines up; ip address add 10.79.0.254/24 dev machines")
	r.start("n01", filepath.Join(r.binaries, "rollcall-vmd"), "--config", r.Nodes()[0].Config())
	r.ask("rollcall", "vc", "create", "mpi", "--count", "2", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	if out, err := r.try("rollcall", "vc", "stop", "mpi[1-3]"); err == nil || !strings.Contains(out, "there is no mpi3; the order stands for the others") {
		t.Errorf("stop what is not there: %v: %s", err, out)
	}
	r.until("the machines are stopped", func() bool { return r.machines() == "stopped stopped" })

	began := time.Now()
	if ran := r.ask("srun", "--partition=virtual", "hostname"); ran != "mpi1" {
		t.Errorf("the job ran on %q", ran)
	}
	t.Logf("from the order of a job to its end: %v", time.Since(began).Round(time.Second))
	r.until("Slurm stops the machine", func() bool { return r.machines() == "stopped stopped" })

	// A machine that dies is DOWN for Slurm, which switches it off, and would never use it again.
	r.start("n01", "rollcall", "slurm", "sync")
	r.ask("sbatch", "--partition=virtual", "--nodelist=mpi2", "--chdir=/", "--output=/dev/null", "--wrap=sleep 600")
	job := func() string { return r.ask("squeue", "--noheader", "--format=%T") }
	r.until("the job runs", func() bool { return job() == "RUNNING" && r.node("mpi2") == "allocated" })
	r.kill()
	r.until("the job is queued again", func() bool { return job() == "PENDING" })
	r.until("Slurm may use the machine again", func() bool { return r.node("mpi2") == "idle~" })
}

// node gives the state of one, as sinfo has it.
func (r *rig) node(name string) string {
	r.Helper()
	return r.ask("sinfo", "--noheader", "--nodes="+name, "--format=%T")
}

// kill ends the machine that runs.
func (r *rig) kill() {
	r.Helper()
	notes, err := filepath.Glob(r.path("vmd/*/process"))
	r.must(err)
	for _, note := range notes {
		text, err := os.ReadFile(note)
		r.must(err)
		var process struct{ PID int }
		r.must(json.Unmarshal(text, &process))
		if runs, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", process.PID)); err == nil && strings.Contains(runs, "qemu") {
			r.must(syscall.Kill(process.PID, syscall.SIGKILL))
			return
		}
	}
	r.Fatal("no machine runs")
}

// TestLate: a machine that does not come in time is not lost to Slurm, and runs for nobody later.
func TestLate(t *testing.T) {
	r := stand(t, virtual(5))
	r.images()
	disk := make([]byte, 1<<20)
	disk[510], disk[511] = 0x55, 0xaa // it can be booted, as far as one sees
	r.must(os.WriteFile(r.path("images/disk.img"), disk, 0o644))
	r.ask("rollcall", "vc", "create", "mpi", "--count", "1", "--image", "disk.img", "--memory", "512M")
	r.ask("rollcall", "vc", "stop", "mpi")
	r.ask("sbatch", "--partition=virtual", "--chdir=/", "--output=/dev/null", "--wrap=hostname")
	// Nobody runs rollcall-vmd.
	r.until("Slurm waits for the machine", func() bool { return strings.HasSuffix(r.node("mpi1"), "#") && r.machines() == "waits" })
	r.until("Slurm may use it again", func() bool { return r.node("mpi1") == "idle~" })
	if now := r.machines(); now != "stopped" {
		t.Errorf("the machine is %q", now)
	}
	if queue := r.ask("squeue", "--noheader", "--format=%T"); queue != "PENDING" {
		t.Errorf("the job is %q", queue)
	}
}

// images makes the folder for what machines boot.
func (r *rig) images() {
	r.Helper()
	r.must(os.Mkdir(r.path("images"), 0o755))
	for _, dir := range []string{r.dir, filepath.Dir(r.dir)} {
		r.must(os.Chmod(dir, 0o711)) // qemu passes through them
	}
}

// image makes what machines boot: a kernel of Debian, and a file system with this host's slurmd and its libraries.
func (r *rig) image() {
	r.Helper()
	kernel, err := machine.Fetch(r.Context(), os.Getenv("ROLLCALL_VM"), "6.1")
	r.must(err)
	files := machine.Files{machine.Service: r.path("service")}
	for _, name := range []string{"slurm.conf", "cgroup.conf", "munge.key"} {
		files["/slurm/"+name] = r.path(name)
	}
	same, err := filepath.Glob("/usr/lib/x86_64-linux-gnu/slurm-wlm/*.so")
	r.must(err)
	programs := []string{"/usr/sbin/slurmd", "/usr/sbin/slurmstepd", "/usr/sbin/munged"}
	libraries, err := exec.Command("ldd", programs...).Output()
	r.must(err)
	for _, path := range slices.Concat(same, programs, strings.Fields(string(libraries)), []string{"/etc/passwd", "/etc/group"}) {
		if strings.HasPrefix(path, "/") && !strings.HasSuffix(path, ":") { // ldd says more than paths
			files[path] = path
		}
	}
	r.images()
	r.must(os.WriteFile(r.path("service"), fmt.Appendf(nil, inMachine, r.dir), 0o755))
	r.must(kernel.Initramfs(r.Context(), r.path("images/node.img"), files))
	out, err := exec.Command("install", "-m", "0644", kernel.Image(), r.path("images/vmlinuz")).CombinedOutput()
	if err != nil {
		r.Fatalf("install the kernel: %v: %s", err, out)
	}
}

// machines gives the states of the virtual machines.
func (r *rig) machines() string {
	r.Helper()
	var c publish.VirtualCluster
	r.must(json.Unmarshal([]byte(r.ask("rollcall", "vc", "show", "mpi", "-o", "json")), &c))
	var states []string
	for _, m := range c.Machines {
		states = append(states, string(m.State))
	}
	return strings.Join(states, " ")
}
