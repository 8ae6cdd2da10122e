package history

import (
	"time"

	"rollcall/view/publish"
)

// FindingEvent records that a finding appeared or cleared. kind is publish.EventDegraded or publish.EventCleared. Any
// goroutine may call it.
func (rs *Records) FindingEvent(kind string, f publish.Finding) {
	e := publish.EventDocument{
		Kind: kind, At: time.Now(), AtNS: uint64(rs.Now()), Node: rs.Config.Node, Top: true,
		Nodes: f.Nodes, Rail: f.Rail, Why: f.String(), Finding: &f,
	}
	if in := rs.Installed(); in != nil {
		e.Instance = in.Cluster.Instance
	}
	rs.recorder.add(e)
}
