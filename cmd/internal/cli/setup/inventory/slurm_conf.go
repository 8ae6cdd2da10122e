package inventory

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"strings"

	"rollcall/cmd/internal/config"
	"rollcall/view/hostlist"
)

// SlurmConf holds the parts of a slurm.conf that describe the cluster's nodes.
type SlurmConf struct {
	Cluster string      // Cluster is the ClusterName in lower case, or empty.
	Nodes   []SlurmNode // Nodes lists each node once, in the order of the file.
}

// SlurmNode is one node of a slurm.conf.
type SlurmNode struct {
	Name  string // Name is the NodeName, by which a topology refers to the node.
	Host  string // Host is the NodeHostname, which defaults to Name. Several nodes may share a host.
	State string // State is the initial state in upper case, such as FUTURE or CLOUD. It may be empty.
}

// These limits apply to a slurm.conf together with the files that it includes. So does TopologyMax.
const (
	slurmFilesMax = 1024
	slurmNodesMax = config.GroupsMax * config.GroupNodesMax
)

// relevantKey matches the keys of a slurm.conf that describe the cluster's nodes.
const relevantKey = `(NodeName|NodeHostname|ClusterName)`

var (
	slurmConfLine = regexp.MustCompile(`(?im)^\s*(NodeName|PartitionName|ClusterName|SlurmctldHost)\s*=`)
	// relevantLine matches the lines that must be parsed. All others are skipped, because Slurm's keys change often.
	// A key starts the line, or stands between a space and "=". It is thus never a part of another key's value.
	relevantLine = regexp.MustCompile(`(?i)^[\s\pZ]*` + relevantKey + `\b|[\s\pZ]` + relevantKey + `[\s\pZ]*=`)
)

// IsSlurmConf reports whether a file is a slurm.conf and not a topology.
func IsSlurmConf(path, text string) bool {
	return filepath.Base(path) == "slurm.conf" || slurmConfLine.MatchString(normalize(text))
}

// ReadSlurmConf parses the text of the slurm.conf at path. It calls read for each file that an Include line names.
func ReadSlurmConf(path, text string, read func(path string) (string, error)) (*SlurmConf, error) {
	r := confReader{dir: filepath.Dir(path), read: read, defined: map[string]bool{}}
	if err := r.parseFile(path, text); err != nil {
		return nil, err
	}
	return &r.conf, nil
}

// confReader holds the state that carries over from one line of a slurm.conf to the next.
type confReader struct {
	dir  string // dir is the directory of slurm.conf, in which Slurm looks for all included files.
	read func(path string) (string, error)

	conf         SlurmConf
	defined      map[string]bool // defined contains the names in conf.Nodes.
	defaultState string          // defaultState is the last State of a NodeName=DEFAULT line.
	files, bytes int             // files and bytes count the input so far.
	names        int             // names counts the expanded names so far, including repeated ones.
}

func (r *confReader) parseFile(path, text string) error {
	r.files++
	r.bytes += len(text)
	text = normalize(text)
	switch {
	case r.files > slurmFilesMax:
		return fmt.Errorf("%s: slurm.conf includes more than %d files; check whether a file includes itself", path, slurmFilesMax)
	case r.bytes > TopologyMax:
		return fmt.Errorf("%s: slurm.conf and its included files exceed %d bytes; check whether a file includes itself", path, TopologyMax)
	case strings.ContainsRune(text, 0):
		return fmt.Errorf("%s is not UTF-8 text; save it as UTF-8", path)
	}
	for _, l := range linesOf(text) {
		if file := include.FindStringSubmatch(strings.TrimSpace(l.text)); file != nil {
			included := r.locate(file[1])
			text, err := r.read(included)
			if err != nil {
				return fmt.Errorf("%s:%d: %w; correct the Include line", path, l.number, err)
			}
			if err := r.parseFile(included, text); err != nil {
				return err
			}
		} else if err := r.parseLine(l); err != nil {
			return fmt.Errorf("%s:%d: %w", path, l.number, err)
		}
	}
	return nil
}

// locate returns the path that the argument of an Include line stands for.
func (r *confReader) locate(name string) string {
	name = strings.ReplaceAll(name, "%c", r.conf.Cluster)
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(r.dir, name)
}

func (r *confReader) parseLine(l line) error {
	if !relevantLine.MatchString(l.text) {
		return nil
	}
	if unusualSpace.MatchString(l.text) {
		return errors.New("the line contains a non-breaking or other non-ASCII space; replace it with an ordinary space")
	}
	var p problems
	values := map[string]string{}
	l.pairs(&p, func(key, value string) {
		key = strings.ToLower(key)
		if _, repeated := values[key]; repeated && key == "nodename" {
			p.at(l.number, "NodeName is given twice; start a new line for each")
		}
		values[key] = value
	})
	if len(p) > 0 {
		return errors.New(p[0].what)
	}
	r.conf.Cluster = cmp.Or(strings.ToLower(values["clustername"]), r.conf.Cluster)
	nodes, hosts := values["nodename"], values["nodehostname"]
	state := cmp.Or(strings.ToUpper(values["state"]), r.defaultState)
	switch {
	case nodes == "" && hosts != "":
		return errors.New(`NodeHostname has no NodeName; end the previous line with \ to continue it`)
	case strings.EqualFold(nodes, "DEFAULT"):
		r.defaultState = state
		return nil
	}
	return r.addNodes(nodes, cmp.Or(hosts, nodes), state)
}

// addNodes pairs the names of two hostlists in order. As in Slurm, a single host may serve all nodes of a line, and a
// node's first definition counts.
func (r *confReader) addNodes(nodeList, hostList, state string) error {
	nodes, err := hostlist.Expand(nodeList)
	if err != nil {
		return fmt.Errorf("NodeName: %w", err)
	}
	hosts, err := hostlist.Expand(hostList)
	if err != nil {
		return fmt.Errorf("NodeHostname: %w", err)
	}
	r.names += max(len(nodes), len(hosts))
	if r.names > slurmNodesMax {
		return fmt.Errorf("a cluster can have at most %d nodes; divide the nodes among several clusters", slurmNodesMax)
	}
	if len(hosts) != 1 && len(hosts) < len(nodes) {
		return fmt.Errorf("NodeName lists %d nodes, but NodeHostname only %d; give one host name for each node", len(nodes), len(hosts))
	}
	for i, name := range nodes {
		host := hosts[min(i, len(hosts)-1)]
		if _, err := netip.ParseAddr(host); err == nil { // A daemon cannot recognize its host by an address.
			host = name
		}
		if err := validNames([]string{host}); err != nil {
			return err
		}
		if !r.defined[name] {
			r.defined[name] = true
			r.conf.Nodes = append(r.conf.Nodes, SlurmNode{Name: name, Host: host, State: state})
		}
	}
	return nil
}
