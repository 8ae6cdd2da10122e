package member

import (
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/record"
)

// Recall returns the record with which a daemon starts, and whether the node is a founder, which keeps it on disk.
//
// A node is a founder if its file says so, or if the cluster still lists it as one. Any other node may have found the
// record of an earlier life on its disk, or that of another host, so it takes only the list of founders from it. Even
// that is left over if it was written under another cluster's name. A record also stops counting once its node has
// been an ordinary member. If that member has learned that the cluster lists it, it becomes a blank founder.
func Recall(c *protocol.Config) (r record.InstanceRecord, isFounder bool) {
	r, isFounder = c.Record, slices.Contains(c.Founders, c.Self.Name)
	if c.LastFounders.Identity() != 0 || !isFounder && r.Owner.Cluster != c.Cluster {
		r = record.InstanceRecord{Owner: record.Owner{Cluster: c.Cluster, Node: c.Self.Name}}
	}
	mayBeAdded := r.Founders.MayChange() // The root may have listed this node after its last write.
	r.Founders = r.Founders.Merge(&c.LastFounders)
	isOwn := r.Owner.Node == c.Self.Name
	isNeeded := isOwn && (mayBeAdded || r.Founders.Has(c.Self.Name))
	if !isFounder && !isNeeded {
		return record.InstanceRecord{Founders: r.Founders}, false
	}
	// A record of another founder is a clone, unless the hosts have exchanged names, which takes a shutdown. A copy
	// must not count under the name of the founder that has the original.
	isClone := !isOwn && !r.Closed && slices.Contains(c.Founders, r.Owner.Node)
	if r.Owner.Copied || isClone {
		r.Owner.Copied, r.Owner.Node = true, c.Self.Name
	}
	return r, true
}
