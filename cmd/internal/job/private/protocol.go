package private

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
)

const (
	// marker precedes each message. A login shell, ssh and srun write their own text to the same streams.
	marker = "rollcall-private "
	// messageMax is the length limit of a line, in bytes. It suffices for the plan of NodesMax nodes.
	messageMax = 1 << 20
)

// invitation is the wrapper's first message to all keepers.
type invitation struct {
	Anchor  netip.Addr `json:"anchor"`  // Anchor is the wrapper's address on the network that the cluster uses.
	Ports   []uint16   `json:"ports"`   // Ports lists the possible ports of the daemons.
	Parents []string   `json:"parents"` // Parents lists the directories that may contain the cluster's directory.
}

// These are the states that a keeper reports.
const (
	stateOffered = "offered" // The keeper has answered the invitation.
	stateReady   = "ready"   // The keeper's daemon has seen all members (see awaitReadiness).
	stateFailed  = "failed"  // The keeper's daemon cannot start.
	stateUnused  = "unused"  // Another keeper runs the daemon of the same host.
)

// report is a message from a keeper. It must stay below 1 KiB, because srun splits longer lines.
type report struct {
	Keeper   string `json:"keeper"` // Keeper is a random ID.
	State    string `json:"state"`
	Node     string `json:"node,omitempty"` // Node is Slurm's name for the keeper's node. It is empty outside a step.
	Hostname string `json:"hostname"`
	Error    string `json:"error,omitempty"` // Error explains stateFailed.

	// These fields belong to stateOffered.
	Address netip.Addr `json:"address,omitzero"`  // Address is the node's address on the route to the anchor.
	Ports   []uint16   `json:"ports,omitempty"`   // Ports lists the invitation's ports that are free.
	Parents []int      `json:"parents,omitempty"` // Parents lists the positions of the invitation's usable directories.
	// PublicKey is the key for which the wrapper seals the cluster's key.
	PublicKey []byte `json:"public_key,omitempty"`
}

// encode returns a message as one line.
func encode(message any) []byte {
	text, _ := json.Marshal(message) // The messages cannot fail to encode.
	return fmt.Appendf(nil, "%s%s\n", marker, text)
}

// decode reports whether a line holds a message, and stores that message.
func decode(line []byte, message any) bool {
	_, text, found := bytes.Cut(line, []byte(marker))
	return found && json.Unmarshal(text, message) == nil
}

func newScanner(r io.Reader) *bufio.Scanner {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, messageMax)
	return lines
}
