package publish

// Verb names an operator command.
type Verb string

// These are the operator commands. Each is sent as a POST request to /v1/ followed by its value.
const (
	// Leave makes this node leave the cluster gracefully. A leader transfers its leadership first.
	Leave Verb = "leave"
	// Join makes this node rejoin after it has left.
	Join Verb = "join"
	// Shutdown ends the current instance of the cluster on all nodes.
	Shutdown Verb = "shutdown"
	// Found declares that the instance Order.Abandon is permanently lost, so that the founders can bootstrap the next
	// one.
	Found Verb = "found"

	// ReloadKeys makes the daemon read its key file again.
	ReloadKeys Verb = "reload-keys"
	// Readmit ends the quarantine or probation of Order.Node.
	Readmit Verb = "readmit"
	// Recover declares that the unreachable top-level voters have failed, so that the cluster continues without them.
	Recover Verb = "recover"
)

// Order is an operator command with its arguments.
type Order struct {
	Verb Verb
	// Abandon is the instance that Found abandons.
	Abandon uint32
	// Force makes Found proceed even if members report that the instance has a leader. It makes Shutdown end the
	// instance without the acknowledgment of a quorum.
	Force bool
	// Node is the node that Readmit applies to.
	Node string
	// UntilStart makes Leave last only until the daemon starts again, for example after a reboot. Without it, the node
	// stays out until Join.
	UntilStart bool
}
