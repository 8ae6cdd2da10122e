package slurm

import (
	"cmp"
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

	"rollcall/tests/lab/labtest"
	"rollcall/tests/vm/machine"
	"rollcall/view/publish"
)

// virtualHost is the configuration that makes n01 a VM host. It is an inline table because other top-level keys follow
// it.
const virtualHost = `virtual = { hosts = "n01", bridge = "machines", addresses = "10.79.0.0/24", cpus = 4, memory = "2G", ` +
	`images = "%[1]s/images", dir = "%[1]s/vmd" }`

// powerSaving is the Slurm configuration for powering VMs up and down.
const powerSaving = `SlurmctldParameters=cloud_reg_addrs,power_save_interval=1
ResumeProgram=%[1]s/resume
ResumeFailProgram=%[1]s/resume-fail
SuspendProgram=%[1]s/suspend
TreeWidth=65533
PrivateData=cloud
NodeName=mpi[1-2] CPUs=1 State=CLOUD
PartitionName=virtual Nodes=mpi[1-2] SuspendTime=2 SuspendTimeout=5 ResumeTimeout=%[2]d
`

// guestScript is the service that runs inside each VM. It starts munged and slurmd.
const guestScript = `#!/bin/sh
export SLURM_CONF=%[1]s/slurm.conf PATH=/usr/sbin:$PATH
ip route add default via 10.79.0.254
mkdir -p /run %[1]s/$(hostname)
cp /slurm/* %[1]s
chmod 400 %[1]s/munge.key
munged --force --key-file=%[1]s/munge.key --socket=%[1]s/munge.socket \
	--pid-file=/run/munged.pid --log-file=/run/munged.log --seed-file=/run/munged.seed
exec slurmd -D -N $(hostname)
`

// wrapperScript lets a program that Slurm runs find the lab's binaries and API socket.
const wrapperScript = `#!/bin/sh
export PATH=%s:$PATH ROLLCALL_SOCKET=%s
exec %s "$@"
`

// powerOptions returns the options for one VM host. Slurm waits resumeTimeout seconds for a VM to boot.
func powerOptions(resumeTimeout int) options {
	return options{
		nodes:    1,
		rollcall: func(r *rig) string { return fmt.Sprintf(virtualHost, r.dir) },
		slurm: func(r *rig) string {
			for _, name := range []string{"resume", "resume-fail", "suspend"} {
				script, err := filepath.Abs("../../../cmd/internal/slurm/nodesync/" + name + ".sh")
				r.must(err)
				r.must(os.WriteFile(r.path(name), fmt.Appendf(nil, wrapperScript, labtest.Dir(), r.socket("n01"), script), 0o755))
			}
			return fmt.Sprintf(powerSaving, r.dir, resumeTimeout)
		},
	}
}

// TestPowerSaving checks that Slurm starts a VM for a job, and stops it when it is idle.
func TestPowerSaving(t *testing.T) {
	r := startRig(t, powerOptions(600))
	r.buildImage()
	r.run("sh", "-ec", "ip link add machines type bridge; ip link set machines up; ip address add 10.79.0.254/24 dev machines")
	r.start("n01", labtest.Command("rollcall-vmd"), "--config", r.Nodes()[0].Config())
	r.run("rollcall", "vc", "create", "mpi", "--count", "2", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	out, err := r.try("rollcall", "vc", "stop", "mpi[1-3]", "--shutdown", "0")
	if err == nil || !strings.Contains(out, "no such VM or virtual cluster: mpi3; the command was applied to the others") {
		t.Errorf("stopping a VM that does not exist returned %v: %s", err, out)
	}
	r.until("the VMs are stopped", func() bool { return r.vmStates() == "stopped stopped" })

	began := time.Now()
	if ran := r.run("srun", "--partition=virtual", "hostname"); ran != "mpi1" {
		t.Errorf("the job ran on %q", ran)
	}
	t.Logf("time from submitting the job to its end: %v", time.Since(began).Round(time.Second))
	r.until("Slurm stops the VM", func() bool { return r.vmStates() == "stopped stopped" })

	// Slurm marks a crashed VM as DOWN and powers it off. Without help it would never use the VM again.
	r.start("n01", "rollcall", "slurm", "sync")
	r.run("sbatch", "--partition=virtual", "--nodelist=mpi2", "--chdir=/", "--output=/dev/null", "--wrap=sleep 600")
	job := func() string { return r.run("squeue", "--noheader", "--format=%T") }
	r.until("the job runs", func() bool { return job() == "RUNNING" && r.nodeState("mpi2") == "allocated" })
	r.killVM()
	r.until("the job is requeued", func() bool { return job() == "PENDING" })
	r.until("Slurm can use the VM again", func() bool { return r.nodeState("mpi2") == "idle~" })
}

// nodeState returns the state of a node according to sinfo.
func (r *rig) nodeState(name string) string {
	r.Helper()
	return r.run("sinfo", "--noheader", "--nodes="+name, "--format=%T")
}

// killVM kills the QEMU process of the running VM.
func (r *rig) killVM() {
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
	r.Fatal("no VM is running")
}

// TestResumeTimeout checks that a VM that does not boot in time stays available to Slurm, and is stopped so that it
// does not start later without a job.
func TestResumeTimeout(t *testing.T) {
	r := startRig(t, powerOptions(15)) // Within this time, the script must start the VM, and the test must see that.
	r.makeImagesDir()
	disk := make([]byte, 1<<20)
	disk[510], disk[511] = 0x55, 0xaa // The boot signature makes the image look bootable.
	r.must(os.WriteFile(r.path("images/disk.img"), disk, 0o644))
	r.run("rollcall", "vc", "create", "mpi", "--count", "1", "--image", "disk.img", "--memory", "512M")
	r.run("rollcall", "vc", "stop", "mpi")
	r.run("sbatch", "--partition=virtual", "--chdir=/", "--output=/dev/null", "--wrap=hostname")
	// The VM cannot start, because rollcall-vmd is not running.
	r.until("Slurm waits for the VM", func() bool { return strings.HasSuffix(r.nodeState("mpi1"), "#") && r.vmStates() == "waits" })
	r.until("Slurm can use the VM again", func() bool { return r.nodeState("mpi1") == "idle~" })
	if now := r.vmStates(); now != "stopped" {
		t.Errorf("the VM is %q, want stopped", now)
	}
	if queue := r.run("squeue", "--noheader", "--format=%T"); queue != "PENDING" {
		t.Errorf("the job is %q, want PENDING", queue)
	}
}

// makeImagesDir creates the directory for boot images.
func (r *rig) makeImagesDir() {
	r.Helper()
	r.must(os.Mkdir(r.path("images"), 0o755))
	for _, dir := range []string{r.dir, filepath.Dir(r.dir)} {
		r.must(os.Chmod(dir, 0o711)) // QEMU must be able to traverse them.
	}
}

// buildImage creates the boot images: a Debian kernel, and an initramfs with this host's slurmd and its libraries.
func (r *rig) buildImage() {
	r.Helper()
	kernel, err := machine.Fetch(r.Context(), cmp.Or(os.Getenv("ROLLCALL_VM"), r.TempDir()), "6.1")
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
		// Skip the words of ldd's output that are not library paths.
		if strings.HasPrefix(path, "/") && !strings.HasSuffix(path, ":") {
			files[path] = path
		}
	}
	r.makeImagesDir()
	r.must(os.WriteFile(r.path("service"), fmt.Appendf(nil, guestScript, r.dir), 0o755))
	r.must(kernel.Initramfs(r.Context(), r.path("images/node.img"), files))
	out, err := exec.Command("install", "-m", "0644", kernel.Image(), r.path("images/vmlinuz")).CombinedOutput()
	if err != nil {
		r.Fatalf("install the kernel: %v: %s", err, out)
	}
}

// vmStates returns the states of the VMs, separated by spaces.
func (r *rig) vmStates() string {
	r.Helper()
	var c publish.VirtualCluster
	r.must(json.Unmarshal([]byte(r.run("rollcall", "vc", "show", "mpi", "-o", "json")), &c))
	var states []string
	for _, m := range c.Machines {
		states = append(states, string(m.State))
	}
	return strings.Join(states, " ")
}
