// Package handoff passes a job from a wrapper to the processes that it starts. Guards and nested wrappers get a Handoff
// in their environment, and the user's command gets the variables ROLLCALL_JOB_*. secret.go keeps the job's secret from
// the user's programs.
package handoff

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view"
	"rollcall/view/hostlist"
)

const (
	// Variable passes the job to guards and nested wrappers. It is also set with two prefixes, because Open MPI
	// forwards only variables with the first to other hosts, and srun --export=NONE only those with the second.
	Variable      = "ROLLCALL_JOB"
	OpenMPIPrefix = "OMPI_"
	SlurmPrefix   = "SLURM_"
	// MarkVariable marks the processes of one start for the guards in a Slurm job.
	MarkVariable = "SLURM_ROLLCALL_START"
	// SpawnMarkVariable does that outside Slurm. Open MPI passes only variables with this prefix on to the ranks that
	// MPI_Comm_spawn starts. It also puts them on command lines, so the value must not be secret.
	SpawnMarkVariable = "OMPI_MCA_rollcall_start"
)

// encoding hides the quotes of JSON, because some launchers pass the environment through a shell.
var encoding = base64.RawURLEncoding

// Handoff is what a guard or a nested wrapper needs to follow the outer one.
type Handoff struct {
	policy.Timing
	Hosts     string `json:"hosts"`               // Hosts lists the plan's nodes in order, as the user wrote them.
	Nodes     string `json:"nodes"`               // Nodes has their names in Rollcall, and the outer wrapper's node.
	Unwatched string `json:"unwatched,omitempty"` // Unwatched lists the Nodes that Rollcall does not know.
	Outer     int    `json:"outer"`               // Outer is the position of the outer wrapper's node in Nodes.
	Restarts  int    `json:"restarts"`
	Batch     string `json:"batch,omitempty"` // Batch is the ID of the Slurm or PBS job.
	Port      string `json:"port"`            // Port is the daemons' RPC port.
	// Socket is the path of the daemons' socket in a private cluster, and empty otherwise.
	Socket string `json:"socket,omitempty"`
	// IsUnprotected is true if the outer wrapper could not start its private cluster. Only the lists are set then.
	IsUnprotected bool `json:"unprotected,omitempty"`
	// ID is the result of PublicID if the job has guards that a handoff without Secret can join. Otherwise it is empty.
	ID string `json:"id,omitempty"`
	// GuardsStartLate is true if the command starts before the guards, so that an inner wrapper must wait for its guard.
	GuardsStartLate bool `json:"guards_start_late,omitempty"`
	// Addresses lists where the launcher serves its guards. It is empty if the reader cannot start a guard.
	Addresses []string `json:"addresses,omitempty"`
	Secret    string   `json:"secret,omitempty"`     // Secret identifies the job, and admits a guard to the launcher.
	FirstHost string   `json:"first_host,omitempty"` // FirstHost can replace the first of Hosts for connections.
	// Sealed replaces Secret for a command whose inner wrappers start the guards, unless that is an adjusted mpirun.
	Sealed *sealedSecret `json:"sealed,omitempty"`
	// MayRestart is true if the outer wrapper can start the job again.
	MayRestart bool `json:"may_restart,omitempty"`
	// Replace is true if an inner wrapper may replace itself with its rank, because no script waits for its exit code.
	Replace bool `json:"replace,omitempty"`
	// InPlace is true if the outer wrapper ignores the loss of other nodes.
	InPlace bool `json:"in_place,omitempty"`
	// InScript is true if the outer wrapper runs in a Slurm batch script, so that both are lost together.
	InScript bool `json:"in_script,omitempty"`
	// WantsNodeFailure is true if guards must not cancel the job before Slurm has set the script's host DOWN.
	WantsNodeFailure bool   `json:"wants_node_failure,omitempty"`
	IsFinal          bool   `json:"final,omitempty"`   // IsFinal is policy.Config.IsFinal.
	Journal          string `json:"journal,omitempty"` // Journal is the path of the file that records the job's losses.
	// UsesSubset is true if the command is a Slurm step that may share the job's nodes with other steps.
	UsesSubset bool `json:"uses_subset,omitempty"`
	// Origins lists the addresses of the launcher's host if its command may start ranks through ssh.
	Origins []netip.Addr `json:"origins,omitempty"`
	// ScriptParents maps Slurm's name for the launcher's node to the launcher's process.
	ScriptParents map[string]proctree.Process `json:"script_parents,omitempty"`

	// Read sets these fields, which are not passed on.
	HostList  []string `json:"-"` // HostList is Hosts in expanded form.
	SecretErr error    `json:"-"` // SecretErr says why Sealed could not be opened.
}

// Read returns the outer wrapper's handoff, or nil if there is none.
func Read(getenv func(string) string) (*Handoff, error) {
	text := cmp.Or(getenv(Variable), getenv(OpenMPIPrefix+Variable), getenv(SlurmPrefix+Variable))
	if text == "" {
		return nil, nil
	}
	h, err := decode(text)
	if err != nil {
		return nil, fmt.Errorf("%s is invalid: %w; only rollcall run may set this variable", Variable, err)
	}
	// A batch job inherits the environment of the job that submitted it.
	if id := BatchID(getenv); id != "" && h.Batch != "" && id != h.Batch {
		return nil, nil
	}
	if h.Sealed != nil {
		h.Secret, h.SecretErr = h.Sealed.open()
	}
	return h, nil
}

// BatchID returns the ID of the Slurm or PBS job, or "".
func BatchID(getenv func(string) string) string {
	return cmp.Or(getenv("SLURM_JOB_ID"), getenv("PBS_JOBID"))
}

func decode(text string) (*Handoff, error) {
	var h Handoff
	data, err := encoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &h); err != nil {
		return nil, err
	}
	h.HostList, err = hostlist.Expand(h.Hosts)
	if err != nil {
		return nil, err
	}
	if len(h.HostList) == 0 || h.Grace < 0 || h.Grace > view.MaxGracePeriod {
		return nil, errors.New("it has no nodes, or its grace period is out of range")
	}
	_, err = h.expandNodes()
	return &h, err
}

// Mark returns the value of MarkVariable for a start.
func (h *Handoff) Mark(restarts int) string { return fmt.Sprintf("%s.%d", h.PublicID(), restarts) }

// PublicID identifies the job without revealing its secret.
func (h *Handoff) PublicID() string {
	return cmp.Or(h.ID, fmt.Sprintf("%.12x", sha256.Sum256([]byte(h.Secret))))
}

// WithoutSecret returns the handoff for a program of the user, which may print its environment into a log that other
// users can read. With the result, an inner wrapper can join a guard. It can start one only if it can open Sealed.
func (h *Handoff) WithoutSecret() *Handoff {
	public := *h
	public.Secret = ""
	if h.Sealed == nil {
		public.Addresses = nil
	}
	return &public
}

// NodeList returns Nodes in expanded form. It must be called only on a handoff from Read, which has checked that list.
func (h *Handoff) NodeList() []policy.Node {
	nodes, _ := h.expandNodes()
	return nodes
}

func (h *Handoff) expandNodes() ([]policy.Node, error) {
	all, err1 := hostlist.Expand(h.Nodes)
	unwatched, err2 := hostlist.Expand(h.Unwatched)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	if h.Outer < 0 || h.Outer >= len(all) {
		return nil, errors.New("it lacks the outer wrapper's node")
	}
	slices.Sort(unwatched)
	nodes := make([]policy.Node, len(all))
	for i, name := range all {
		_, isUnwatched := slices.BinarySearch(unwatched, name)
		nodes[i] = policy.Node{Name: name, Watched: !isUnwatched}
	}
	return nodes, nil
}

// Encode returns the value of Variable.
func (h *Handoff) Encode() string {
	data, _ := json.Marshal(h) // This type cannot fail to encode.
	return encoding.EncodeToString(data)
}
