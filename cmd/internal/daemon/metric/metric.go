// Package metric lets the API and the parts of the daemon declare Prometheus metrics that are computed for each scrape.
package metric

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// Metric is the descriptor and the type of a metric. Declare each one as a package-level variable.
type Metric struct {
	*prometheus.Desc
	kind prometheus.ValueType
}

var declared []Metric

// All returns every metric that has been declared.
func All() []Metric { return declared }

// Gauge declares a gauge. Its name gets the prefix rollcall_.
func Gauge(name, help string, labels ...string) Metric {
	return declare(prometheus.GaugeValue, name, help, labels)
}

// Counter declares a counter. Its name gets the prefix rollcall_.
func Counter(name, help string, labels ...string) Metric {
	return declare(prometheus.CounterValue, name, help, labels)
}

func declare(kind prometheus.ValueType, name, help string, labels []string) Metric {
	m := Metric{prometheus.NewDesc("rollcall_"+name, help, labels, nil), kind}
	declared = append(declared, m)
	return m
}

// Scrape receives the samples of one request for /metrics.
type Scrape struct {
	To chan<- prometheus.Metric
	// IsRoot is true on the cluster's leader, which also reports the series that belong to no single node.
	IsRoot bool
}

// Emit adds a sample.
func (s Scrape) Emit(m Metric, value float64, labels ...string) {
	for i := range labels { // A daemon that waits for a valid configuration may have invalid names.
		labels[i] = strings.ToValidUTF8(labels[i], "?")
	}
	s.To <- prometheus.MustNewConstMetric(m.Desc, m.kind, value, labels...)
}

// Bool returns 1 for true and 0 for false.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
