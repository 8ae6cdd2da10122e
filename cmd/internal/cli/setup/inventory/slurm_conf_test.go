package inventory

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
)

// readConf parses the text as /etc/slurm/slurm.conf, next to a few files that it may include.
func readConf(text string) (*SlurmConf, error) {
	return ReadSlurmConf("/etc/slurm/slurm.conf", text, func(path string) (string, error) {
		included, ok := map[string]string{
			"/etc/slurm/d/tofu.conf": "\ufeffNodeName=a1\r\ninclude more.conf\r\n",
			"/etc/slurm/more.conf":   "NodeName=a2",
			"/etc/slurm/slurm.conf":  text,
			"/srv/bad.conf":          "\nNodeName=a[1-",
		}[path]
		if !ok {
			return "", &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
		}
		return included, nil
	})
}

func TestReadSlurmConf(t *testing.T) {
	for text, want := range map[string]SlurmConf{
		"# NodeName=a\nPartitionName=p Nodes=ALL\nSomeFutureKey+=1\n":          {},
		"ClusterName=Tofu\n Include d/%c.conf # all\n":                         {"tofu", []SlurmNode{{"a1", "a1", ""}, {"a2", "a2", ""}}},
		"nodename = n[2,1] \\\r\n NODEHOSTNAME=h[1-2] Reason=\"a b\"\r":        {"", []SlurmNode{{"n2", "h1", ""}, {"n1", "h2", ""}}},
		"NodeName=n[1-2] NodeHostname=h\nNodeName=n2":                          {"", []SlurmNode{{"n1", "h", ""}, {"n2", "h", ""}}},
		"NodeName=n1 NodeHostname=10.0.0.1 NodeAddr=x":                         {"", []SlurmNode{{"n1", "n1", ""}}},
		"Prolog=/bin/p --clustername x --nodename=y\nEpilog=/bin/e nodename z": {},
		"SlurmUser=slurm ClusterName=a":                                        {Cluster: "a"},
		"NodeName=default State=cloud\nNodeName=DEFAULT CPUs=2\nNodeName=a\nNodeName=b State=FUTURE": {
			"", []SlurmNode{{"a", "a", "CLOUD"}, {"b", "b", "FUTURE"}},
		},
	} {
		got, err := readConf(text)
		must.Do(t, err)
		if diff := cmp.Diff(&want, got); diff != "" {
			t.Errorf("%q (-want +got):\n%s", text, diff)
		}
	}
}

func TestReadSlurmConfRejectsWhatItCannotReadCompletely(t *testing.T) {
	for text, want := range map[string]string{
		"\nInclude none.conf":                      "slurm.conf:2: open /etc/slurm/none.conf",
		"Include /srv/bad.conf":                    "/srv/bad.conf:2: NodeName: ",
		"Include slurm.conf":                       "includes itself",
		"NodeName=a, b":                            `"b" is not KEY=VALUE`,
		"\u00a0NodeName=a":                         "non-ASCII space",
		"NodeName a":                               "is not KEY=VALUE",
		"NodeName=a NodeName=b":                    "given twice",
		"NodeName=a\n NodeHostname=b":              "slurm.conf:2: NodeHostname has no NodeName",
		"NodeName=a CPUs=1\u00a0NodeHostname=b":    "non-ASCII space",
		"NodeName=a[1-3] NodeHostname=b[1-2]":      "3 nodes, but NodeHostname only 2",
		"NodeName=a[1-40000]\nNodeName=b[1-40000]": "at most 63488 nodes",
		"N\x00o\x00":                               "not UTF-8",
	} {
		if _, err := readConf(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestHostsCombinesSlurmConfAndTopology(t *testing.T) {
	conf, err := readConf("NodeName=n[1-3] NodeHostname=h1,h2,h2\nNodeName=c2,c1 State=CLOUD\nNodeName=f[1-2] State=FUTURE")
	must.Do(t, err)
	topology := []Rack{{"s1", "top", []string{"n1", "n2", "f1", "x"}}, {"s2", "top", []string{"n3"}}}
	racks, notes := conf.Hosts(topology, nil)
	if diff := cmp.Diff([]Rack{{"s1", "top", []string{"h1", "h2", "f1", "x"}}, {Nodes: []string{"c1", "c2"}}}, racks); diff != "" {
		t.Errorf("racks (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{
		"including c[1-2] from slurm.conf, although the topology does not list them",
		"including x from the topology, although slurm.conf does not define them",
		"omitting f2, because their state in slurm.conf is FUTURE",
		"listing n[1-3] by their NodeHostname, because a daemon finds its node by the host name",
		"c[1-2] are cloud nodes; list them in normally_off, or they count as missing while they are off",
	}, notes); diff != "" {
		t.Errorf("notes (-want +got):\n%s", diff)
	}
	racks, _ = conf.Hosts(topology, []config.Group{{Nodes: []string{"n1", "h2"}}})
	if diff := cmp.Diff([]string{"n1", "h2", "f1", "x"}, racks[0].Nodes); diff != "" {
		t.Errorf("a configured node was renamed (-want +got):\n%s", diff)
	}
}

func FuzzReadSlurmConf(f *testing.F) {
	f.Add("ClusterName=tofu\nInclude d/%c.conf\nNodeName=DEFAULT State=CLOUD\nNodeName=n[1-2] \\\n NodeHostname=h[1-2] # two\n")
	f.Add("\ufeffnodename = \"a, b\" NodeHostname=h State=FUTURE\r\nNodeName=c NodeHostname=\" \"\r")
	f.Fuzz(func(t *testing.T, text string) {
		conf, err := readConf(text)
		if err != nil {
			return
		}
		racks, _ := conf.Hosts(nil, nil)
		listed := map[string]int{}
		for _, r := range racks {
			must.Do(t, validNames(r.Nodes))
			for _, host := range r.Nodes {
				listed[host]++
			}
		}
		for _, n := range conf.Nodes {
			if n.State != "FUTURE" && listed[n.Host] != 1 {
				t.Errorf("%+v is listed %d times", n, listed[n.Host])
			}
		}
	})
}
