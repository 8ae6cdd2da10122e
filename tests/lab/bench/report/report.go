// Package report holds the results of "rollcall-lab bench", and formats them as JSON, as Markdown tables and as a
// chart.
package report

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"rollcall/tests/lab/noise"
)

// Report holds the results of one benchmark run. The results of a part that did not run are empty.
type Report struct {
	Kernel string        `json:"kernel"`
	CPUs   int           `json:"cpus"`
	Took   time.Duration `json:"took_ns"`
	Span   time.Duration `json:"span_ns"` // Span is the length of each load and of each measurement at rest.

	Comparison []Comparison  `json:"comparison,omitempty"`
	Searches   []Search      `json:"searches,omitempty"`
	Rejected   []string      `json:"rejected,omitempty"` // Rejected explains why faster settings were not used.
	Failover   []Failover    `json:"failover,omitempty"`
	Baseline   *noise.Result `json:"baseline,omitempty"` // Baseline is the noise without any service.
	Rest       []Rest        `json:"rest,omitempty"`
	Failures   []string      `json:"failures,omitempty"` // Failures describes the measurements that failed.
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

// Search is the result of one search for a service's fastest stable setting.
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

// The values of Rest.Role.
const (
	Member   = "member"
	Leader   = "leader"
	Confined = "confined" // Confined is a leader whose cpus setting excludes the job's CPU.
)

// Rest describes one node of a cluster in which nothing fails.
type Rest struct {
	Name
	Nodes int    `json:"nodes"`
	Role  string `json:"role"`
	// Noise holds the interruptions of a job that shares its CPU with the node.
	Noise    *noise.Result `json:"noise"`
	Process  time.Duration `json:"process_ns"` // Process is the CPU time of the process per second.
	BPF      time.Duration `json:"bpf_ns"`     // BPF is the run time of its BPF programs per second.
	Resident int64         `json:"resident_bytes"`
	Threads  int           `json:"threads"`
	// Disturbed is set if a node was removed or the leader changed during the measurement.
	Disturbed bool `json:"disturbed,omitempty"`
}

// wholeCost returns the CPU time per second that the node takes from a job. The process's CPU time is a lower bound,
// because the job's measurement omits rare work and any interruption in which an unrelated process also ran.
func (r *Rest) wholeCost() time.Duration { return max(r.Noise.Service.MedianLost(), r.Process) }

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
	for _, node := range r.Rest {
		if node.Noise == nil {
			return nil, fmt.Errorf("read the benchmark's results: the noise of %v is missing", node.Name)
		}
	}
	return r, nil
}
