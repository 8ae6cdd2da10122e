package record

import (
	"fmt"
	"strconv"
)

// Identity distinguishes a cluster from all others, even from one with the same name and key. It is drawn at random
// when the cluster first starts. Instances, generations and epochs of different identities are unrelated. Zero means
// that the identity is unknown, as it is to releases before 0.7.
type Identity uint64

// Contradicts reports whether both identities are known, and differ.
func (i Identity) Contradicts(o Identity) bool { return min(i, o) != 0 && i != o }

// String returns the identity as 16 hexadecimal digits.
func (i Identity) String() string { return fmt.Sprintf("%016x", uint64(i)) }

// MarshalText returns the result of String, because JSON numbers cannot hold 64 bits in every language.
func (i Identity) MarshalText() ([]byte, error) { return []byte(i.String()), nil }

// UnmarshalText parses the result of MarshalText.
func (i *Identity) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 64)
	*i = Identity(n)
	return err
}

// Owner says whose record this is. Unlike the rest of a record, it is never learned from another node.
type Owner struct {
	// Cluster is the name that the cluster had when the record was written.
	Cluster string `json:"cluster,omitempty"`
	// Node is the founder's name. A renamed founder keeps its former name here until the list of founders has changed.
	Node string `json:"node,omitempty"`
	// Copied is set if the record did not grow on this disk, so that it may lack something that this founder has
	// confirmed. The founder counts as blank until a running cluster has brought the record up to date.
	Copied bool `json:"copied,omitempty"`
}
