// Package report holds the results of "rollcall-lab bench", and formats them as JSON, as Markdown tables and as a
// chart.
package report

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"rollcall/tests/lab/noise"
)

// Report holds the results of one benchmark run. The results of a part that did not run are empty.
type Report struct {
	Kernel string        `json:"kernel"`
	CPUs   int           `json:"cpus"`
	Took   time.Duration `json:"took_ns"`
	Span   time.Duration `json:"span_ns"` // Span is the length of each load.

	Comparison []Comparison `json:"comparison,omitempty"`
	Searches   []Search     `json:"searches,omitempty"`
	Rejected   []string     `json:"rejected,omitempty"` // Rejected explains why faster settings were not used.
	Failover   []Failover   `json:"failover,omitempty"`
	EpochCosts []EpochCost  `json:"epoch_costs,omitempty"`
	Slowdown   []Slowdown   `json:"slowdown,omitempty"`
	Checks     []Check      `json:"checks,omitempty"` // Checks starts with the check without any service.
	Rest       []Rest       `json:"rest,omitempty"`
	Failures   []string     `json:"failures,omitempty"` // Failures describes the measurements that failed.
}

// Rollcall is the value of Name.Service for Rollcall. Every other service is a peer.
const Rollcall = "Rollcall"

// Name identifies a service and its timing.
type Name struct {
	Service string `json:"service"`
	Setting string `json:"setting"`
}

func (n Name) String() string {
	if n.Setting == "" {
		return n.Service
	}
	return n.Service + ", " + n.Setting
}

// Times summarizes repeated measurements.
type Times struct {
	Count  int           `json:"count"`
	Median time.Duration `json:"median_ns"`
	P90    time.Duration `json:"p90_ns"`
	Worst  time.Duration `json:"worst_ns"`
}

// Comparison holds the detection times and the false removals of one service.
type Comparison struct {
	Name
	Nodes int `json:"nodes"`
	// Detection is the time from a member's crash until the last survivor has removed it.
	Detection Times `json:"detection"`
	// Boot is the time from a host's boot until it is in every node's view. It is only measured for Rollcall.
	Boot          Times           `json:"boot,omitzero"`
	FalseRemovals []FalseRemovals `json:"false_removals"`
}

// Search is the result of one run at a service's fastest stable setting.
type Search struct {
	Name
	Timer     time.Duration `json:"timer_ns"` // Timer is the value that the search varies.
	Detection Times         `json:"detection"`
}

// FalseRemovals is the number of live nodes that a service removed under one load.
type FalseRemovals struct {
	Load  string `json:"load"`
	Nodes int    `json:"nodes"`
}

func (c *Comparison) totalFalseRemovals() (total int) {
	for _, f := range c.FalseRemovals {
		total += f.Nodes
	}
	return total
}

// Failover holds the crashes of one kind of node in a cluster with groups. The first of each setting is a member.
type Failover struct {
	Victim   string        `json:"victim"`
	Setting  string        `json:"setting"`
	Groups   int           `json:"groups"`
	PerGroup int           `json:"per_group"`
	Decided  Times         `json:"decided"`
	Last     Times         `json:"last"`
	Spread   Times         `json:"spread"` // Spread is the time from the decision to the last survivor.
	Crashes  []LeaderCrash `json:"crashes"`
}

// LeaderCrash describes one crash in a cluster with groups.
type LeaderCrash struct {
	Decided time.Duration `json:"decided_ns"` // Decided is the time until the epoch without the node was decided.
	Last    time.Duration `json:"last_ns"`    // Last is the time until the last survivor had that epoch.
	Stall   time.Duration `json:"stall_ns"`   // Stall is the host's longest stall during that time.
	// Elections counts the leadership changes at all levels.
	Elections     int `json:"elections"`
	FalseRemovals int `json:"false_removals"`
}

// EpochCost holds the CPU time that a daemon needs for one epoch which changes another group than its own.
type EpochCost struct {
	Name
	PerGroup int   `json:"per_group"`
	Leader   Times `json:"leader"`
	Member   Times `json:"member"`
}

// OfOtherDaemon ends the name of a setting that was measured with a second rollcalld.
const OfOtherDaemon = " of the other daemon"

// The values of Rest.Role.
const (
	Member = "member"
	Leader = "leader"
	// AgedMember is a member that has had the epochs, pings and host checks of one day.
	AgedMember = "day-old member"
)

// Rest describes the average node in one role, in a cluster in which nothing fails. It includes child processes.
type Rest struct {
	Name
	Nodes  int           `json:"nodes"`
	Groups int           `json:"groups"`
	Role   string        `json:"role"`
	Span   time.Duration `json:"span_ns"` // Span is the length of the recording.

	Process time.Duration `json:"process_ns"` // Process is the CPU time of the processes per second.
	Kernel  time.Duration `json:"kernel_ns"`  // Kernel is the time for packets and BPF timers per second.
	Longest time.Duration `json:"longest_ns"` // Longest is the median of the nodes' longest interruptions.

	Interruptions float64 `json:"interruptions_per_second"`
	Resident      int64   `json:"resident_bytes"`
	Private       int64   `json:"private_bytes"`
	// Disturbed is set if a node was removed or a leader changed during the measurement.
	Disturbed bool `json:"disturbed,omitempty"`
}

// Slowdown holds the fractions by which a service prolongs the job of noise.Model.
type Slowdown struct {
	Name
	Nodes    int     `json:"nodes"`
	PerGroup int     `json:"per_group"`
	Short    float64 `json:"steps_1ms"`
	Long     float64 `json:"steps_50ms"`
	// Members and the next four fields are what Short would be with only that work. They do not add up to Short,
	// because delays overlap.
	Members       float64 `json:"members"`
	MemberProcess float64 `json:"member_process"`
	MemberKernel  float64 `json:"member_kernel"`
	LeaderProcess float64 `json:"leader_process"`
	LeaderKernel  float64 `json:"leader_kernel"`

	Together  float64 `json:"together"` // Together is noise.Model.Together.
	Disturbed bool    `json:"disturbed,omitempty"`
}

// Check is the result of a real barrier loop that shared its CPUs with all nodes of the named services.
type Check struct {
	Services []string `json:"services"`
	noise.Check
}

// IsModelConfirmed reports whether the model has passed every check. There must be one check without any service, and
// one more for each modelled service. Otherwise the figures in Slowdown serve only to find the error.
func (r *Report) IsModelConfirmed() bool {
	return len(r.Checks) > len(r.Slowdown) && !slices.ContainsFunc(r.Checks, func(c Check) bool { return !c.Passed() })
}

// Save writes the report to a file as JSON.
func (r *Report) Save(path string) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = os.WriteFile(path, append(b, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("save the benchmark's results: %w", err)
	}
	return nil
}

// sizeMax is the size of the largest report that Read accepts, in bytes.
const sizeMax = 64 << 20

// Read reads a report that Save wrote.
func Read(in io.Reader) (*Report, error) {
	r := new(Report)
	if err := json.NewDecoder(io.LimitReader(in, sizeMax)).Decode(r); err != nil {
		return nil, fmt.Errorf("read the benchmark's results: %w", err)
	}
	return r, nil
}
