package degraded

import "time"

// Machine is the state of one node. It is not safe for concurrent use.
type Machine struct {
	config  Config
	verdict Verdict
}

// New returns a Machine that knows no cluster yet.
func New(config Config) *Machine { return &Machine{config: config} }

// Reconfigure changes the number of rails to probe and the grace period.
func (m *Machine) Reconfigure(rails int, grace time.Duration) {
	m.config.Rails, m.config.Grace = rails, grace
}

// Verdict returns the cluster's findings as this node knows them.
func (m *Machine) Verdict() Verdict { return m.verdict }

// Step processes the input and returns its effects.
func (m *Machine) Step(in Input) Output {
	next := in.Now.Add(5 * time.Second)
	return Output{Collect: next, Wake: next}
}
