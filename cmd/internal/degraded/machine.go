package degraded

import "time"

// Machine is the state of one node. It is not safe for concurrent use.
type Machine struct {
	config  Config
	verdict Verdict
}

// New returns a Machine that knows no cluster yet.
func New(config Config) *Machine { return &Machine{config: config} }

// Reconfigure applies Rails, Grace and ReplyTimeout of config.
func (m *Machine) Reconfigure(config Config) { m.config = config }

// Known reports whether this node has learned the cluster's findings.
func (m *Machine) Known() bool { return false }

// Verdict returns the cluster's findings as this node knows them.
func (m *Machine) Verdict() Verdict { return m.verdict }

// Step processes the input and returns its effects.
func (m *Machine) Step(in Input) Output {
	next := in.Now.Add(5 * time.Second)
	return Output{Wake: next}
}
