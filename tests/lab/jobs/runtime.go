package jobs

import (
	"embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

//go:embed programs
var programs embed.FS

// Runtime describes the software that a job runs on.
type Runtime struct {
	// Compiler is the command that compiles primes.c, without the names of the files. If it is empty, the job has no
	// compiled program.
	Compiler []string
	// Commands maps each command that job scripts use to the program that it runs.
	Commands map[string]string
	// Env holds the settings that adapt the runtime to a lab: TCP instead of shared memory, and no CPU binding.
	Env []string
	// Unprivileged runs the jobs as the user nobody, who must be able to read the runtime and the rollcall command.
	Unprivileged bool
	// WithoutDaemons leaves the nodes without a daemon, as on a site that has not installed Rollcall.
	WithoutDaemons bool
}

// MPICH is Debian's MPICH.
var MPICH = Runtime{
	Compiler: []string{"mpicc.mpich"},
	Commands: map[string]string{"mpiexec": "mpiexec.mpich"},
	Env:      []string{"UCX_TLS=tcp,self", "UCX_NET_DEVICES=eth0", "HWLOC_COMPONENTS=-opencl,-gl,-pci"},
}

// OpenMPI is Debian's Open MPI.
var OpenMPI = Runtime{
	Compiler: []string{"mpicc.openmpi"},
	Commands: map[string]string{"mpirun": "mpirun.openmpi"},
	Env: []string{
		"OMPI_ALLOW_RUN_AS_ROOT=1", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1", "OMPI_MCA_pml=ob1", "OMPI_MCA_btl=tcp,self",
		"OMPI_MCA_osc=^ucx", "OMPI_MCA_mpi_yield_when_idle=1", "OMPI_MCA_hwloc_base_binding_policy=none",
		"HWLOC_COMPONENTS=-opencl,-gl,-pci",
	},
}

// install writes the runtime's commands, ssh and the job's program into a directory.
func (r Runtime) install(dir string) error {
	if err := os.CopyFS(dir, programs); err != nil {
		return err
	}
	bin := filepath.Join(dir, "programs")
	if err := os.Chmod(filepath.Join(bin, "ssh"), 0o755); err != nil {
		return err
	}
	for name, program := range r.Commands {
		path, err := exec.LookPath(program)
		if err != nil {
			return fmt.Errorf("%w; install it with: make install-tools TOOLS=mpi", err)
		}
		// A link would not work, because launchers look for their other programs next to the name that started them.
		if err := os.WriteFile(filepath.Join(bin, name), fmt.Appendf(nil, "#!/bin/sh\nexec '%s' \"$@\"\n", path), 0o755); err != nil {
			return err
		}
	}
	if len(r.Compiler) == 0 {
		return nil
	}
	compile := exec.Command(r.Compiler[0], append([]string{"-O2", "-Wall", "-o", "app", "primes.c"}, r.Compiler[1:]...)...)
	compile.Dir = bin
	if out, err := compile.CombinedOutput(); err != nil {
		return fmt.Errorf("compile primes.c with %s: %w\n%s", r.Compiler[0], err, out)
	}
	return nil
}
