package peers

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
)

// Command is a Service whose agent has the arguments and the output that tests/memberlist documents. It consists of the
// agent's path and any additional arguments.
type Command []string

// contactCount is the number of nodes that agents use to join. These are the first nodes of the lab.
const contactCount = 3

func (words Command) command(c *cluster.Cluster, n *cluster.Node) *exec.Cmd {
	var contacts []string
	for _, contact := range c.Nodes()[:contactCount] { // The first nodes are rarely crashed.
		contacts = append(contacts, contact.IPv4.String())
	}
	args := []string{"--name", n.Name, "--address", n.IPv4.String(), "--contacts", strings.Join(contacts, ",")}
	return exec.Command(words[0], append(args, words[1:]...)...)
}

func (Command) parse(_ *cluster.Cluster, line string) []change {
	var c struct {
		Kind string     `json:"kind"`
		Node string     `json:"node"`
		AtNS rules.Time `json:"at_ns"`
	}
	if json.Unmarshal([]byte(line), &c) != nil {
		return nil
	}
	return []change{{node: c.Node, removed: c.Kind == "removed", at: c.AtNS}}
}

// Program splits a command line into words, and checks that the program exists. It makes the path absolute, because the
// lab starts processes in a different working directory.
func Program(program string) ([]string, error) {
	words := strings.Fields(program)
	if len(words) == 0 {
		return nil, nil
	}
	if _, err := os.Stat(words[0]); err != nil {
		return nil, fmt.Errorf("find the membership service to compare with: %w; build it with: make bin/lab-memberlist", err)
	}
	path, err := filepath.Abs(words[0])
	if err != nil {
		return nil, fmt.Errorf("find the membership service to compare with: %w", err)
	}
	words[0] = path
	return words, nil
}
