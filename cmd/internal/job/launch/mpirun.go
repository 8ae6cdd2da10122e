package launch

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/hostfile"
)

// mpirunSyntax has the options of Open MPI 4 and 5, and of Hydra, which is the launcher of MPICH and its derivatives.
var mpirunSyntax = newSyntax(false, map[int]string{
	0: `allow-run-as-root bind-to-core bind-to-socket bycore bynode byslot continuous d debug-daemons debug-daemons-file
		debug-devel disable-auto-cleanup disable-hostname-propagation disable-recovery disable-x display-allocation
		display-devel-allocation display-devel-map display-diffable-map display-map display-topo do-not-resolve
		enable-recovery enable-x envall envnone fwd-mpirun-port genvall genvnone get-stack-traces index-argv-by-rank l
		leave-session-attached merge-stderr-to-stdout nolocal nooversubscribe noprefix novm oversubscribe pernode pmi-port
		prepend-rank print-all-exitcodes print-rank-map preload-binary q quiet report-bindings
		report-child-jobs-separately report-state-on-timeout s set-cwd-to-session-dir show-progress skip-launch-node
		tag-output timestamp-output use-hwthread-cpus use-regexp v verbose xml`,
	1: `am app bind-to bootstrap bootstrap-exec c configfile cpu-list cpu-set cpus-per-proc cpus-per-rank default-hostfile
		demux display envlist errfile-pattern f genvlist gpus-per-proc H host hostfile hosts iface launch-agent launcher
		launcher-exec localhost machinefile map-by max-restarts max-vm-size membind n N nameserver np npernode npersocket
		ompi-server order-nodes outfile-pattern output output-filename path perhost personality ppn ppr prefix
		preload-files prepend-pattern rank-by rankfile report-events report-pid report-uri rf rmk runtime-options stdin
		timeout topolib tune usize wd wdir with-ft x xml-file`,
	2: `env genv gmca gpmixmca mca omca pmixmca prtemca`,
})

var (
	hostfileOptions = []string{"f", "hostfile", "machinefile"}
	hostListOptions = []string{"H", "host", "hosts"}
	rankOptions     = []string{"c", "n", "np"}
	// accessOptions can change how the launcher reaches a node.
	accessOptions = strings.Fields(`allow-run-as-root am bootstrap bootstrap-exec genv gmca iface launch-agent launcher
		launcher-exec localhost mca noprefix prefix prtemca rmk x`)
	mappingOptions   = strings.Fields("N bynode cpus-per-proc cpus-per-rank map-by npernode npersocket perhost pernode ppn ppr tune")
	mappingVariables = []string{"OMPI_MCA_rmaps_base_mapping_policy", "PRTE_MCA_rmaps_default_mapping_policy", "I_MPI_PERHOST"}
)

// application is one program of an mpirun line, with the options in front of it.
type application struct {
	options options
	program []string
	ranks   int // ranks is 0 if the line has no count.
}

func parseMpirun(argv []string, getenv func(string) string) (*Line, error) {
	var apps []application
	var all options
	for args := argv[1:]; ; args = args[1:] {
		end := slices.Index(args, ":")
		if end < 0 {
			end = len(args)
		}
		app, err := parseApplication(args[:end])
		if err != nil {
			return nil, err
		}
		if apps, all, args = append(apps, app), append(all, app.options...), args[end:]; len(args) == 0 {
			break
		}
	}
	hosts, err := readMpirunHosts(all, len(apps))
	if err != nil {
		return nil, err
	}
	count := (*Start).fill
	if hasMapping(all, getenv) {
		count = (*Start).spread
	}
	l := &Line{Hosts: hosts, IsMpirun: true, IsFixed: len(apps) > 1 || hasWorldSize(getenv), TrustsSuccess: true}
	l.adjust = func(s Start) []string {
		return append([]string{argv[0]}, adjustMpirun(apps, s, count)...)
	}
	l.ranks = func(s Start) int {
		switch {
		case slices.ContainsFunc(apps, func(app application) bool { return app.ranks == 0 }):
			return s.Slots
		case len(apps) > 1:
			return 0
		}
		return count(&s, apps[0].ranks)
	}
	l.onEachNode = func(s Start) []string { return onEachNode(argv[0], apps, s) }
	if o := all.find(hostfileOptions...); o != nil {
		l.Hostfile = o.value
	}
	return l, nil
}

// hasMapping reports whether the user may have limited the ranks of a node to fewer than its slots.
func hasMapping(all options, getenv func(string) string) bool {
	return all.find(mappingOptions...) != nil ||
		slices.ContainsFunc(all, func(o option) bool { return strings.HasPrefix(o.value, "rmaps_") }) ||
		slices.ContainsFunc(mappingVariables, func(name string) bool { return getenv(name) != "" })
}

func parseApplication(args []string) (app application, err error) {
	if app.options, app.program, err = mpirunSyntax.split(args); err != nil {
		return app, err
	}
	if o := app.options.find("app", "configfile", "rankfile", "rf"); o != nil {
		return app, fmt.Errorf("the option %s describes the ranks in a file", o.words[0])
	}
	if o := app.options.find("envlist", "envnone", "genvlist", "genvnone", "path", "preload-binary", "s"); o != nil {
		return app, fmt.Errorf("the option %s keeps the ranks from starting below rollcall run", o.words[0])
	}
	if app.options.find("with-ft") != nil {
		return app, errors.New("with --with-ft, the program handles a loss itself")
	}
	app.ranks, err = app.options.count(rankOptions...)
	return app, err
}

// readMpirunHosts returns the nodes that the options list, or nil.
func readMpirunHosts(all options, applications int) (*hostfile.File, error) {
	naming := slices.DeleteFunc(slices.Clone(all), func(o option) bool {
		return !slices.Contains(hostfileOptions, o.name) && !slices.Contains(hostListOptions, o.name)
	})
	switch {
	case len(naming) == 0:
		return nil, nil
	case len(naming) > 1:
		return nil, errors.New("it has several lists of nodes")
	case slices.Contains(hostfileOptions, naming[0].name):
		return nil, nil
	case applications > 1 && naming[0].name != "hosts":
		return nil, errors.New("it names the nodes of one of its programs")
	}
	return hostfile.FromNames(strings.Split(naming[0].value, ","))
}

func adjustMpirun(apps []application, s Start, count func(*Start, int) int) (args []string) {
	namesHosts := false
	for i, app := range apps {
		if i > 0 {
			args = append(args, ":")
		}
		for _, o := range app.options {
			switch {
			case slices.Contains(hostfileOptions, o.name) && (s.Hostfile != "" || !s.IsWhole):
				// A start on all nodes also gets the new file, because the user's may have been a pipe.
				args, namesHosts = append(args, strings.SplitN(o.words[0], "=", 2)[0], s.Hostfile), true
			case slices.Contains(hostListOptions, o.name) && !s.IsWhole:
				args, namesHosts = append(args, strings.SplitN(o.words[0], "=", 2)[0], keepHosts(o.value, s.Hosts)), true
			case slices.Contains(rankOptions, o.name) && len(apps) == 1 && !s.IsWhole:
				args = append(args, "-n", strconv.Itoa(count(&s, app.ranks)))
			default:
				args = append(args, o.words...)
			}
		}
		args = slices.Concat(args, s.Inner, app.program)
	}
	if !namesHosts && !s.IsWhole { // Intel MPI ignores the slots in a -hostfile.
		return append([]string{"-machinefile", s.Hostfile}, args...)
	}
	return args
}

// onEachNode implements Line.OnEachNode. MPI_Comm_spawn can use the slots that the line leaves free.
func onEachNode(path string, apps []application, s Start) []string {
	command, ranks := []string{path}, 0
	for _, app := range apps {
		if ranks += app.ranks; app.ranks == 0 {
			return nil
		}
		for _, o := range app.options {
			if slices.Contains(accessOptions, o.name) && !strings.HasPrefix(o.value, "rmaps_") {
				command = append(command, o.words...)
			}
		}
	}
	if ranks >= s.Slots || s.Nodes == 1 {
		return nil
	}
	return slices.Concat(command, []string{"-host", strings.Join(s.Hosts, ","), "-n", strconv.Itoa(s.Nodes)}, s.Inner, []string{"true"})
}

// keepHosts returns the entries of a list such as a:2,b:2 that belong to the given hosts.
func keepHosts(list string, hosts []string) string {
	wanted := make(map[string]bool, len(hosts))
	for _, host := range hosts {
		wanted[strings.ToLower(host)] = true
	}
	return strings.Join(slices.DeleteFunc(strings.Split(list, ","), func(entry string) bool {
		f, err := hostfile.FromNames([]string{entry})
		return err != nil || !wanted[strings.ToLower(f.Hosts[0])]
	}), ",")
}
