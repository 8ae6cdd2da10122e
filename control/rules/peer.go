package rules

import (
	"fmt"
	"net/netip"
	"strings"
)

// Endpoint is the address at which a node receives frames on one rail.
type Endpoint struct {
	UDP netip.AddrPort `json:"udp"` // zero on a rail that uses only Ethernet frames
	MAC [6]byte        `json:"mac"`
}

// Peer is the identity and the addresses of a node, as daemons exchange them.
type Peer struct {
	Name        string     `json:"name"`
	Incarnation uint64     `json:"incarnation"`
	RPC         string     `json:"rpc"` // the daemon's address, as host:port
	Rails       []Endpoint `json:"rails"`
}

// These are the limits of a Peer: the lengths of Name and RPC in bytes, and the number of Rails.
const (
	NameMax  = 63
	RPCMax   = 262
	RailsMax = 4
)

// Validate returns an error if p is malformed. It must be called on any Peer from the network or from disk.
func (p *Peer) Validate() error {
	if err := ValidName(p.Name); err != nil {
		return err
	}
	if p.RPC == "" || len(p.RPC) > RPCMax {
		return fmt.Errorf("node %s: bad daemon address %.80q", p.Name, p.RPC)
	}
	if len(p.Rails) > RailsMax {
		return fmt.Errorf("node %s: %d rails, at most %d", p.Name, len(p.Rails), RailsMax)
	}
	for _, e := range p.Rails {
		unusable := !e.UDP.IsValid() || e.UDP.Addr().Zone() != "" || e.UDP.Port() == 0
		if e.UDP != (netip.AddrPort{}) && unusable {
			return fmt.Errorf("node %s: bad rail address %s", p.Name, e.UDP)
		}
	}
	return nil
}

// ValidName returns an error unless name is a valid node name. A name has 1 to 63 characters and starts with a letter
// or digit. It may also contain dots, dashes and underscores.
func ValidName(name string) error {
	if name == "" || len(name) > NameMax {
		return fmt.Errorf("bad node name %.80q: must have 1 to %d characters", name, NameMax)
	}
	for i := 0; i < len(name); i++ {
		c := name[i]
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || i > 0 && strings.IndexByte("-._", c) >= 0) {
			return fmt.Errorf("bad node name %.80q: letters, digits, '-', '.', '_' only", name)
		}
	}
	return nil
}
