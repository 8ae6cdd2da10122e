package mpi

import (
	"os"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// prepareWater writes the input of GROMACS for a small box of water.
const prepareWater = `gmx -quiet solvate -cs spc216 -box 4 2.2 2.2 -o water.gro &&
printf '%s\n' '#include "oplsaa.ff/forcefield.itp"' '#include "oplsaa.ff/spc.itp"' '[ system ]' water '[ molecules ]' \
	"SOL $(grep -c OW water.gro)" >water.top &&
printf '%s\n' nsteps=400 dt=0.0005 coulombtype=reaction-field rcoulomb=0.7 rvdw=0.7 nstlist=10 nstcalcenergy=10 nstenergy=10 \
	gen-vel=yes gen-seed=1 >md.mdp &&
gmx -quiet grompp -f md.mdp -c water.gro -p water.top -o md.tpr -maxwarn 3`

// prepareLiquid writes the input of LAMMPS for a Lennard-Jones liquid. Standard input allows no loop, so the steps are
// written out.
const prepareLiquid = `cat >in.lj <<'END'
if $(is_file(lj.restart)) then "read_restart lj.restart" else "lattice fcc 0.8442" "region box block 0 6 0 6 0 6" &
  "create_box 1 box" "create_atoms 1 box" "mass 1 1.0" "velocity all create 1.44 87287 loop geom" "pair_style lj/cut 2.5" &
  "pair_coeff 1 1 1.0 1.0"
neigh_modify every 1 delay 0 check yes
fix 1 all nve
END
for step in $(seq 20 20 200); do
	echo "if '\$(step) < $step' then 'run 20 post no' 'write_restart lj.new' 'shell mv lj.new lj.restart' 'shell sleep 0.5'"
done >>in.lj
printf '%s\n' 'run 0 post no' 'print "$(step) $(etotal:%.8f)" file result' >>in.lj`

// TestApplicationsReachTheUndisturbedResult runs each program twice behind srun, and crashes a
// node during the second run. GROMACS repeats its result bit for bit only with the same number of ranks, so it gets a
// spare node. LAMMPS shrinks, and reads standard input.
func TestApplicationsReachTheUndisturbedResult(t *testing.T) {
	must.Suite(t, "applications")
	for _, c := range []struct{ name, prepare, limit, command, checkpoint, result string }{
		{"GROMACS", prepareWater, "--max-nodes 3",
			"gmx_mpi -quiet mdrun -deffnm md -cpi md.cpt -cpt 0.01 -reprod -dlb no -nstlist 10 -pin off", "md.cpt", "md.gro"},
		{"LAMMPS", prepareLiquid, "--min-nodes 2", "lmp -log none < in.lj", "lj.restart", "result"},
	} {
		t.Run(c.name, func(t *testing.T) {
			calm := startSlurm(t, jobs.Runtime{Env: append([]string{"OMP_NUM_THREADS=1"}, jobs.OpenMPI.Env...)})
			calm.startSync(shortGrace)
			crashed := calm.otherJob()
			script := strings.NewReplacer("--min-nodes 2", c.limit, "./app", c.command).Replace(releasedScript(t, "0.5/srun"))
			for _, s := range []*slurm{calm, crashed} {
				s.expectExit(s.start(controller, c.prepare), 0)
				s.enqueue(script)
				s.until("the job has a checkpoint", func() bool { _, err := os.Stat(s.Path(c.checkpoint)); return err == nil })
				if s == crashed {
					must.Do(t, s.site.Kill("n03"))
				}
				s.expectState("COMPLETED")
			}
			crashed.expectOutput("restart 1 of 3")
			if want := calm.read(c.result); want == "" || crashed.read(c.result) != want {
				t.Errorf("the result is %.200q instead of %.200q", crashed.read(c.result), want)
			}
		})
	}
}
