package publish

// Migration describes the current or the latest live migration of a VM. The host to which the VM is assigned reports
// it. Exactly one of Phase and Outcome is set.
type Migration struct {
	// Ordered identifies the migration. It is the value that VirtualMachine.Ordered had when the migration began.
	Ordered uint64 `json:"ordered"`
	From    string `json:"from,omitempty"` // the source host
	To      string `json:"to,omitempty"`   // the destination host

	Phase MigrationPhase `json:"phase,omitempty"` // the current phase, if the migration has not ended

	SentBytes       uint64 `json:"sent_bytes,omitempty"`       // the memory sent so far, including repeated pages
	RemainingBytes  uint64 `json:"remaining_bytes,omitempty"`  // the memory that must still be sent
	TotalBytes      uint64 `json:"total_bytes,omitempty"`      // the size of the VM's memory
	Rounds          int    `json:"rounds,omitempty"`           // the number of passes over the memory
	ThrottlePercent int    `json:"throttle_percent,omitempty"` // the share of CPU time that is withheld from the guest

	Outcome MigrationOutcome `json:"outcome,omitempty"` // the result, if the migration has ended
	Cause   MigrationCause   `json:"cause,omitempty"`   // the kind of failure, unless Outcome is moved
	Why     string           `json:"why,omitempty"`     // the failure as a text for operators
}

// MigrationPhase is a step of a live migration.
type MigrationPhase string

// These are the phases, in order. The guest is paused from MigrationSwitching on.
const (
	MigrationPreparing MigrationPhase = "preparing" // The source connects, and the destination starts QEMU.
	MigrationCopying   MigrationPhase = "copying"   // The source copies the memory of the running guest.
	MigrationSwitching MigrationPhase = "switching" // The source copies the rest of the state.
	// Both hosts have the complete guest, and wait until the cluster assigns the VM to one of them.
	MigrationHandover MigrationPhase = "handover"
	// The VM is assigned to the destination, and the source keeps its copy until the guest runs there. In this phase,
	// VirtualMachine.Moving is still true, Host is the destination, and Next is the source. It is too late to cancel.
	MigrationResuming MigrationPhase = "resuming"
)

// MigrationOutcome is the result of a live migration.
type MigrationOutcome string

// These are the outcomes.
const (
	MigrationMoved     MigrationOutcome = "moved"     // The guest continues on the destination.
	MigrationStayed    MigrationOutcome = "stayed"    // The guest continues on the source.
	MigrationRestarted MigrationOutcome = "restarted" // The guest's memory was lost, and the VM boots again.
)

// MigrationCause is the reason why a live migration did not move the guest.
type MigrationCause string

// These are the causes.
const (
	// An operator canceled the migration, or the destination left the view or lost its capacity.
	MigrationCanceled          MigrationCause = "canceled"
	MigrationRefused           MigrationCause = "refused"            // One of the hosts cannot migrate this VM.
	MigrationConnectionFailed  MigrationCause = "connection_failed"  // The connection failed or stalled.
	MigrationNotConverging     MigrationCause = "not_converging"     // The guest changes its memory too fast.
	MigrationTimedOut          MigrationCause = "timed_out"          // A phase exceeded its deadline.
	MigrationSourceFailed      MigrationCause = "source_failed"      // The source, its QEMU or its rollcall-vmd failed.
	MigrationDestinationFailed MigrationCause = "destination_failed" // The same happened on the destination.
)

// Handover is the destination's part in deciding which host continues a migrated guest.
type Handover struct {
	Ordered uint64       `json:"ordered"` // the current value of VirtualMachine.Ordered
	Step    HandoverStep `json:"step"`
}

// HandoverStep is what the destination of a live migration reports about its copy of the guest.
type HandoverStep string

// These are the steps.
const (
	// The destination has the complete guest, and the source has promised to leave its own copy paused. The VM is not
	// assigned to the destination yet, so the other fields of the MachineReport have no meaning.
	HandoverReady HandoverStep = "ready"
	// The destination has taken the guest over, so the source's copy is out of date.
	HandoverTaken HandoverStep = "taken"
	// The destination has never run the guest and never will, so the source must resume its copy.
	HandoverReturned HandoverStep = "returned"
)
