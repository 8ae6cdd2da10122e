package protocol

import "rollcall/control/rules"

func peer(name string, incarnation uint64) rules.Peer {
	return rules.Peer{Name: name, RPC: name + ":7746", Incarnation: incarnation}
}
