package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// operator follows the procedures of the manual by running their commands. Each step says in words where its commands
// run. The lab takes the place of the package manager, systemd, scp, the editor and the power switch.
type operator struct {
	*rig
	manual   string
	on       []string              // on lists the nodes that run. The operator works on the first.
	subject  []string              // subject lists the nodes that the procedure is about.
	names    string                // names replaces NODE and NODES in a command, unless values does.
	values   map[string]string     // values replaces other parts of a command.
	edit     func(n *cluster.Node) // edit changes a node's file as the procedure asks. It is nil if nothing must change.
	repair   func()                // repair ends the fault when a step says so.
	isOff    bool                  // isOff is true while a configured node is switched off.
	expected []expectation         // expected lists the outputs that have yet to appear, in order.
	output   string                // output is what the last command printed.
	followed []string              // followed lists the headings of the procedures so far.
}

// expectation is what a command must print. The exit code of that command does not matter.
type expectation struct {
	command string
	output  *regexp.Regexp
}

var (
	stepStart   = regexp.MustCompile(`(?m)^\d+\. `)
	stepCommand = regexp.MustCompile(`(?m)^ {7}(\S.*)`)
	stepRepeats = regexp.MustCompile("until it no longer says `([^`]+)`(?: or `([^`]+)`)?")
	stepSubject = regexp.MustCompile(`On (each of these nodes|each missing founder|the new founder|the affected node|the waiting node)`)
)

func readManual(t testing.TB) (text string) {
	for _, name := range []string{"install", "operate", "troubleshoot", "recover"} {
		page, err := os.ReadFile("../../docs/" + name + ".md")
		must.Do(t, err)
		text += string(page)
	}
	return text
}

// newOperator builds a cluster in which each node has its own key file. It starts no daemon.
func newOperator(t T, options cluster.Options) *operator {
	r := build(t, options)
	key, err := os.ReadFile(r.KeyFile())
	r.must(err)
	for _, n := range r.Nodes() {
		r.rewrite(n, `^key_file.*`, `key_file = "`+keyOf(n)+`"`)
		r.must(os.WriteFile(keyOf(n), key, 0o400))
	}
	return &operator{rig: r, manual: readManual(t), on: r.without(), values: map[string]string{}}
}

func keyOf(n *cluster.Node) string { return filepath.Join(n.Dir, "cluster.key") }

func quote(nodes []string) string { return "'" + hostlist.Fold(nodes) + "'" }

// about selects the nodes of the next procedure.
func (o *operator) about(nodes ...string) *operator {
	o.subject, o.names = nodes, quote(nodes)
	return o
}

// expect makes the operator repeat the next command that starts with the given words until its output matches.
func (o *operator) expect(command, pattern string) *operator {
	o.expected = append(o.expected, expectation{command, regexp.MustCompile(pattern)})
	return o
}

// replacing returns an edit that replaces the matches of a pattern.
func (o *operator) replacing(pattern, text string) func(*cluster.Node) {
	return func(n *cluster.Node) { o.rewrite(n, pattern, text) }
}

// section returns the text under a heading.
func (o *operator) section(heading string) string {
	o.Helper()
	_, section, found := strings.Cut(o.manual, "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	if !found || !stepCommand.MatchString(section) {
		o.Fatalf("the manual has no commands under %q", heading)
	}
	return section
}

// follow performs the steps under a heading, and checks that they showed the expected outputs.
func (o *operator) follow(heading string) {
	o.Helper()
	o.takeSteps(heading)
	if len(o.expected) > 0 {
		o.Fatalf("%q lacks the command %q", heading, o.expected[0].command)
	}
}

func (o *operator) takeSteps(heading string) {
	o.Helper()
	o.Logf("%s: %v", heading, o.subject)
	o.followed = append(o.followed, heading)
	for _, step := range stepStart.Split(o.section(heading), -1)[1:] {
		text := strings.Join(strings.Fields(step), " ")
		switch {
		case strings.HasPrefix(text, "[Change the configuration]") && o.edit != nil:
			o.takeSteps("Change the configuration")
		case strings.HasPrefix(text, "Follow the procedure that the table"):
			o.takeSteps(o.procedureForCode(o.section(heading)))
		case o.repair != nil && strings.Contains(strings.ToLower(text), "repair the"):
			o.repair()
		case strings.Contains(strings.ToLower(text), "boot the nodes"):
			o.bootSubject()
		}
		for _, command := range stepCommand.FindAllStringSubmatch(step, -1) {
			o.perform(command[1], text, slices.Clone(o.placeOf(text)))
		}
	}
}

// bootSubject boots the nodes that are off, and waits until their daemons have read their files. The next step may
// overwrite those files, and a daemon that read half of one would exit.
func (o *operator) bootSubject() {
	o.Helper()
	off := slices.DeleteFunc(slices.Clone(o.subject), func(name string) bool { return o.named(name).Daemon() == "running" })
	o.must(o.Boot(off...))
	for _, name := range off {
		o.await("the daemon of "+name+" answers", func() bool {
			_, err := o.named(name).Client().Status(o.waitContext())
			return err == nil
		})
	}
}

// procedureForCode returns the heading that a table gives for the code in the status that was printed last.
func (o *operator) procedureForCode(table string) string {
	var s publish.StatusDocument
	o.must(json.Unmarshal([]byte(o.output), &s))
	for _, row := range regexp.MustCompile(`(?m)^\|(.*?)\|.*\[(.*)\]`).FindAllStringSubmatch(table, -1) {
		if strings.Contains(row[1], "`"+s.AwaitingCode+"`") && (len(o.Groups()) == 1 || !strings.Contains(row[1], "with one group")) {
			return row[2]
		}
	}
	o.Fatalf("the manual has no procedure for the code %q: %s", s.AwaitingCode, s.Awaiting)
	return ""
}

// placeOf returns the nodes on which the commands of a step run.
func (o *operator) placeOf(step string) []string {
	switch {
	case strings.HasPrefix(step, "On every node"):
		return o.on
	case strings.HasPrefix(step, "On every remaining founder"):
		return slices.DeleteFunc(o.founders(), func(name string) bool { return !slices.Contains(o.on, name) })
	case stepSubject.MatchString(step):
		return o.subject
	case strings.Contains(step, "On a member of its group"):
		return []string{o.neighbor()}
	case strings.HasPrefix(step, "On the group's leader"):
		return []string{o.status(o.neighbor()).Leader}
	}
	return o.on[:1]
}

// neighbor returns another node of the subject's group.
func (o *operator) neighbor() string {
	return cluster.Without(o.Groups()[o.named(o.subject[0]).Segment], o.subject...)[0]
}

// founders returns the founders that the first node's file names.
func (o *operator) founders() []string {
	file, err := os.ReadFile(o.named(o.on[0]).Config())
	o.must(err)
	names, err := hostlist.Expand(string(regexp.MustCompile(`(?m)^founders *= "(.*)"`).FindSubmatch(file)[1]))
	o.must(err)
	return names
}

// perform runs one command of a step on some nodes.
func (o *operator) perform(command, step string, where []string) {
	o.Helper()
	switch command {
	case "systemctl status rollcalld":
	case "$EDITOR /etc/rollcall/rollcall.toml":
		o.edit(o.named(where[0]))
	case "poweroff":
		o.must(o.Leave(o.waitContext(), where...))
		if !slices.Equal(where, o.Heads()) { // No view follows the last head node.
			o.agreed(cluster.Without(o.on, where...)...) // A later step must not find the nodes alive in an older view.
		}
	case "systemctl restart rollcalld":
		o.restart(false, where...)
	case "systemctl start rollcalld", "systemctl enable --now rollcalld":
		o.start(where)
	case "systemctl stop rollcalld":
		o.must(o.Terminate(syscall.SIGTERM, where...))
	case "systemctl disable --now rollcalld":
		o.must(o.Terminate(syscall.SIGTERM, where...))
		o.on = cluster.Without(o.on, where...)
	case "rollcall shutdown":
		o.runStep(o.named(where[0]), command, step)
		for _, name := range o.on { // A person takes longer than this to reach the next step.
			o.eventually(o.named(name), name+" has left", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "join" })
		}
	default:
		if !strings.HasPrefix(command, "scp -p ") {
			for _, name := range where {
				o.runStep(o.named(name), command, step)
			}
		} else if strings.Contains(step, "to each of these nodes") {
			o.copyFiles(command, o.subject)
		} else {
			o.copyFiles(command, o.on[1:])
		}
	}
}

// start starts the daemons, on hosts that are switched on first if necessary. Like systemctl, it returns once they run.
func (o *operator) start(names []string) {
	for _, name := range names {
		if o.named(name).Daemon() == "off" {
			o.must(o.Boot(name))
		} else {
			o.must(o.Start(name))
		}
	}
	o.must(o.WaitForAPI(o.waitContext(), names...))
	o.on = slices.Compact(slices.Sorted(slices.Values(append(names, o.on...))))
}

// copyFiles copies the files that a command names from the first node. Each node of a lab has settings of its own, so
// it gets the same edit instead of a copy.
func (o *operator) copyFiles(command string, to []string) {
	for _, name := range to {
		if strings.Contains(command, "rollcall.toml") && o.edit != nil {
			o.edit(o.named(name))
		}
		if strings.Contains(command, "cluster.key") {
			key, err := os.ReadFile(keyOf(o.named(o.on[0])))
			o.must(err)
			o.must(os.WriteFile(keyOf(o.named(name)), key, 0o400))
		}
	}
}

// fillIn replaces the placeholders and paths in a command.
func (o *operator) fillIn(n *cluster.Node, command string) string {
	for part, value := range o.values {
		command = strings.ReplaceAll(command, part, value)
	}
	if strings.Contains(command, "LEADER") {
		command = strings.ReplaceAll(command, "LEADER", o.status(o.neighbor()).Leader)
	}
	return strings.NewReplacer(
		"/etc/rollcall", n.Dir, "/etc/slurm", n.Dir+"/slurm", "/var/lib/rollcall", n.Dir+"/state",
		"NODES", o.names, "NODE", o.names,
		"detach --all", "detach --all --pin-dir "+n.PinDir(),
	).Replace(command)
}

// runStep runs a command in a shell on a node, and confirms, repeats or forces it if the step says so.
func (o *operator) runStep(n *cluster.Node, command, step string) {
	o.Helper()
	command = o.fillIn(n, command)
	if strings.Contains(step, "Confirm by typing the cluster's name") {
		command = "echo " + o.Options().Lab + " | " + command
	}
	if o.isOff && strings.Contains(step, "are switched off, add `--force`") {
		if o.shell(n, command) == nil || !strings.Contains(o.output, "are unknown") {
			o.Fatalf("%s did not refuse for the node that is off: %s", command, o.output)
		}
		command += " --force"
	}
	repeats := stepRepeats.FindStringSubmatch(step)
	isUnfinished := func(phrase string) bool { return phrase != "" && strings.Contains(o.output, phrase) }
	isDone := func(err error) bool {
		return err == nil && (repeats == nil || !slices.ContainsFunc(repeats[1:], isUnfinished))
	}
	mayRepeat := repeats != nil
	if len(o.expected) > 0 && strings.HasPrefix(command, o.expected[0].command) {
		want := o.expected[0].output
		isDone, mayRepeat, o.expected = func(error) bool { return want.MatchString(o.output) }, true, o.expected[1:]
	}
	for ctx := o.waitContext(); ; time.Sleep(500 * time.Millisecond) {
		err := o.shell(n, command)
		if isDone(err) {
			return
		}
		if !mayRepeat || ctx.Err() != nil {
			o.Fatalf("%s on %s: %v: %s", command, n.Name, err, o.output)
		}
	}
}

func (o *operator) shell(n *cluster.Node, command string) error {
	var out strings.Builder
	c := exec.Command("/bin/sh", "-c", command)
	c.Env, c.Stdout, c.Stderr = labtest.Env("PATH="+labtest.Dir()+":/usr/sbin:/usr/bin:/sbin:/bin"), &out, &out
	o.must(o.StartOn(n.Name, c))
	err := c.Wait()
	o.output = out.String()
	return err
}
