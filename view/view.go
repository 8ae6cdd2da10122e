// Package view defines the membership views of a Rollcall cluster, the differences between views, and their binary
// encoding.
//
// A view is an agreed list of the nodes that are members of the cluster. Views are numbered by an epoch, which only
// increases during one instance (lifetime) of the cluster. Two nodes never see different members for the same instance
// and epoch. A node may act on a view only while it holds a lease, which package rollcall/view/publish reports.
//
// Most programs need only View, Identity and Compare, so start with view.go and diff.go. To obtain the current view
// from the local daemon, use package rollcall/view/publish. These two are the only supported Go packages of Rollcall.
//
// A large cluster is divided into groups of up to 256 nodes. ClusterView and Group represent such a view as a tree that
// shares unchanged groups between epochs, and Delta encodes the change from one tree to the next.
//
// The package is deterministic and imports no other package of Rollcall. It uses no goroutines, clocks, I/O, mutable
// global state or randomness.
package view

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
)

// State is the condition of a node as the local node sees it. Unlike membership, it is not agreed, so two nodes can
// report different states for the same node.
type State uint32

// These are the states, in the order in which tables list them. Nodes that are Alive, Stale, Suspect or Frozen are in
// the view.
const (
	// Unknown means that the local node cannot tell, because its own view is invalid or the node's group has no leader.
	Unknown State = iota
	// Alive means that the node answers heartbeats and that its daemon is running.
	Alive
	// Stale means that the node's kernel answers heartbeats, but its daemon has exited or is unresponsive.
	Stale
	// Suspect means that the node has missed heartbeats but has not been removed.
	Suspect
	// Joining means that the node has been given a slot but is not in a view yet.
	Joining
	// Gone means that the node was removed from the view.
	Gone
	// Left means that the node left the cluster gracefully.
	Left
	// Planned means that the node is out of the view during announced maintenance or an announced network outage.
	Planned
	// Absent means that the node is in the configuration, but in no view that the local node knows of.
	Absent
	// Quarantined means that the node was removed too often and may not rejoin for now. The first quarantine expires
	// after 10 minutes, and further ones double in length. An operator can end it early with `rollcall readmit`.
	Quarantined
	// Probation means that the node was removed recently and wants to rejoin, and that the leader is testing its link.
	Probation
	// Frozen means that the node is a paused VM whose host answers heartbeats on its behalf.
	Frozen
	// States is the number of states.
	States
)

var stateNames = [States]string{
	"unknown", "alive", "stale", "suspect", "joining", "gone", "left", "planned", "absent", "quarantined", "probation", "frozen",
}

// String returns the name of the state as it appears in the API and on the command line.
func (s State) String() string {
	if s < States {
		return stateNames[s]
	}
	return "state" + strconv.Itoa(int(s))
}

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *State) UnmarshalText(b []byte) error {
	for i, n := range stateNames {
		if n == string(b) {
			*s = State(i)
			return nil
		}
	}
	return fmt.Errorf("unknown node state %q", b)
}

// UnmarshalJSON implements json.Unmarshaler. It decodes an unrecognized state as Unknown, so that a client can still
// read the documents of a newer daemon during an upgrade.
func (s *State) UnmarshalJSON(b []byte) error {
	if n := len(b); n < 2 || b[0] != '"' || b[n-1] != '"' {
		return fmt.Errorf("node state %.80s is not a JSON string", b)
	}
	if s.UnmarshalText(b[1:len(b)-1]) != nil {
		*s = Unknown
	}
	return nil
}

// Identity identifies one member of a view. All nodes agree on it.
type Identity struct {
	// Name is the node's name, which is unique in the cluster.
	Name string `json:"Name"`
	// Group is the number of the node's group.
	Group uint16 `json:"Group"`
	// Slot is the node's index within its group, from 0 to 255. It can be reused after the node is removed.
	Slot uint16 `json:"Slot"`
	// Incarnation changes whenever the node rejoins, even after a short network outage. Restarting the daemon does not
	// change it. Use Boot or Rebooted to detect a reboot.
	Incarnation uint64 `json:"Incarnation"`
}

// View is the membership of a cluster in one epoch. All fields except Leader are agreed: two nodes never install
// different values for the same Instance and Epoch. Views are shared, so a View must not be modified.
type View struct {
	// Cluster is the name of the cluster.
	Cluster string
	// Instance numbers the lifetimes of the cluster, starting at 1. It increases whenever the cluster is bootstrapped
	// again. Epochs of different instances cannot be compared.
	Instance uint32
	// Group is the number of the group that decided the view. It is 0 in a view that spans several groups.
	Group uint16
	// Generation increases when the group that decides the view is re-formed after losing its quorum.
	Generation uint16
	// Epoch is the number of the view. It increases with every change, but not always by one.
	Epoch uint64
	// Leader is the name of the leader as far as the local node knows, or empty if none is known. It is neither agreed
	// nor hashed.
	Leader string
	// Members lists the members, sorted by group and then by slot.
	Members []Identity

	// Virtual is the hash of the table of virtual clusters that was agreed together with the view, or 0 if there is no
	// table. AppendBinary does not encode it.
	Virtual uint64
}

// Hash returns the first 64 bits of a SHA-256 hash of all agreed fields. Views with equal hashes can be treated as
// equal.
func (v *View) Hash() uint64 {
	var buf [2048]byte                           // large enough for most views, which avoids an allocation
	b := slices.Grow(buf[:0], len(v.Members)*24) // enough for names of 10 bytes
	b = appendString(b, v.Cluster)
	b = binary.BigEndian.AppendUint32(b, v.Instance)
	b = binary.BigEndian.AppendUint16(b, v.Group)
	b = binary.BigEndian.AppendUint16(b, v.Generation)
	b = binary.BigEndian.AppendUint64(b, v.Epoch)
	b = binary.BigEndian.AppendUint32(b, uint32(len(v.Members)))
	for _, m := range v.Members {
		b = appendString(b, m.Name)
		b = binary.BigEndian.AppendUint16(b, m.Group)
		b = binary.BigEndian.AppendUint16(b, m.Slot)
		b = binary.BigEndian.AppendUint64(b, m.Incarnation)
	}
	if v.Virtual != 0 {
		b = binary.BigEndian.AppendUint64(b, v.Virtual)
	}
	h := sha256.Sum256(b)
	return binary.BigEndian.Uint64(h[:8])
}

func appendString(b []byte, s string) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(s)))
	return append(b, s...)
}

// These are the limits of an encoded view. Parse rejects input that exceeds them.
const (
	NameMax    = 255     // maximum length of a cluster or node name, in bytes
	MembersMax = 1 << 20 // maximum number of members in a view
)

// codecVersion is the first byte of an encoded view.
const codecVersion = 1

const (
	viewMin   = 1 + 1 + 4 + 2 + 2 + 8 + 1 + 4 // encoded size of a view with empty names and no members
	memberMin = 1 + 2 + 2 + 8                 // encoded size of a member with an empty name
)

// AppendBinary appends the encoding of v to b. The encoding contains every field except Virtual. AppendBinary returns b
// unchanged and an error if a name is too long, or if the members are too many or not sorted.
func (v *View) AppendBinary(b []byte) ([]byte, error) {
	if err := v.check(); err != nil {
		return b, fmt.Errorf("encode view %d: %w", v.Epoch, err)
	}
	return appendMembers(v.appendHeader(b, len(v.Members)), v.Members), nil
}

// appendHeader appends everything that precedes the members in an encoded view with count members.
func (v *View) appendHeader(b []byte, count int) []byte {
	b = append(b, codecVersion)
	b = appendName(b, v.Cluster)
	b = binary.BigEndian.AppendUint32(b, v.Instance)
	b = binary.BigEndian.AppendUint16(b, v.Group)
	b = binary.BigEndian.AppendUint16(b, v.Generation)
	b = binary.BigEndian.AppendUint64(b, v.Epoch)
	b = appendName(b, v.Leader)
	return binary.BigEndian.AppendUint32(b, uint32(count))
}

func appendMembers(b []byte, members []Identity) []byte {
	for i := range members {
		m := &members[i]
		b = appendName(b, m.Name)
		b = binary.BigEndian.AppendUint16(b, m.Group)
		b = binary.BigEndian.AppendUint16(b, m.Slot)
		b = binary.BigEndian.AppendUint64(b, m.Incarnation)
	}
	return b
}

// Parse decodes a view that AppendBinary encoded. The encoding must fill all of b. The result does not refer to b.
func Parse(b []byte) (*View, error) {
	if len(b) < viewMin {
		return nil, fmt.Errorf("parse view: got %d bytes, want at least %d", len(b), viewMin)
	}
	if b[0] != codecVersion {
		return nil, fmt.Errorf("parse view: unsupported format %d (this program reads format %d); use the release that wrote the view",
			b[0], codecVersion)
	}
	r := decoder{rest: b[1:]}
	v := &View{
		Cluster:    r.name(),
		Instance:   r.uint32(),
		Group:      r.uint16(),
		Generation: r.uint16(),
		Epoch:      r.uint64(),
		Leader:     r.name(),
	}
	n := int(r.uint32())
	if n > MembersMax || n > len(r.rest)/memberMin {
		return nil, fmt.Errorf("parse view: invalid member count %d for %d remaining bytes", n, len(r.rest))
	}
	if n > 0 {
		v.Members = make([]Identity, n)
	}
	for i := range v.Members {
		v.Members[i] = Identity{Name: r.name(), Group: r.uint16(), Slot: r.uint16(), Incarnation: r.uint64()}
	}
	if r.invalid {
		return nil, errors.New("parse view: input is truncated")
	}
	if len(r.rest) != 0 {
		return nil, fmt.Errorf("parse view: %d trailing bytes", len(r.rest))
	}
	if err := v.check(); err != nil {
		return nil, fmt.Errorf("parse view %d: %w", v.Epoch, err)
	}
	return v, nil
}

// check returns an error if v cannot be encoded.
func (v *View) check() error {
	if err := v.checkHeader(len(v.Members)); err != nil {
		return err
	}
	return checkMembers(v.Members)
}

func (v *View) checkHeader(count int) error {
	if len(v.Cluster) > NameMax || len(v.Leader) > NameMax {
		return fmt.Errorf("cluster name or leader name is longer than %d bytes", NameMax)
	}
	if count > MembersMax {
		return fmt.Errorf("%d members exceed the limit of %d", count, MembersMax)
	}
	return nil
}

func checkMembers(members []Identity) error {
	for i := range members {
		m := &members[i]
		if len(m.Name) > NameMax {
			return fmt.Errorf("member %d: name is %d bytes long, the limit is %d", i, len(m.Name), NameMax)
		}
		if i > 0 && !members[i-1].before(m) {
			return fmt.Errorf("member %d: members are not sorted by group and slot", i)
		}
	}
	return nil
}

// before reports whether m precedes o in a view, which is sorted by group and then by slot.
func (m *Identity) before(o *Identity) bool {
	return m.Group < o.Group || m.Group == o.Group && m.Slot < o.Slot
}

func appendName(b []byte, s string) []byte {
	return append(append(b, byte(len(s))), s...)
}

// decoder consumes fields from the front of rest. After it has run out of input, it sets invalid and returns zeros.
type decoder struct {
	rest    []byte
	invalid bool
}

func (d *decoder) take(n int) []byte {
	if d.invalid || len(d.rest) < n {
		d.invalid, d.rest = true, nil
		return make([]byte, n)
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) name() string   { return string(d.take(int(d.take(1)[0]))) }
func (d *decoder) uint16() uint16 { return binary.BigEndian.Uint16(d.take(2)) }
func (d *decoder) uint32() uint32 { return binary.BigEndian.Uint32(d.take(4)) }
func (d *decoder) uint64() uint64 { return binary.BigEndian.Uint64(d.take(8)) }
