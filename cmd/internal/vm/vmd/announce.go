package vmd

import (
	"net"
	"time"

	"rollcall/dataplane/fence"
)

// announceDelays are the pauses before the repetitions of an announcement, which is repeated because it may be lost.
var announceDelays = []time.Duration{50 * time.Millisecond, 100 * time.Millisecond, 200 * time.Millisecond, 400 * time.Millisecond}

// announce makes the network learn that a VM is on this host. Otherwise switches would send its traffic to its previous
// host until the guest happened to send a packet.
func (e *qemuDriver) announce(id uint64) {
	known, fenced := e.macs.Load(id)
	if !fenced {
		return
	}
	device, mac := deviceOf(id), known.(net.HardwareAddr)
	if err := fence.Announce(device, mac); err != nil {
		e.log.Warn().Err(err).Msg("failed to announce a VM; it may be unreachable until it sends a packet")
	}
	go func() {
		for _, delay := range announceDelays {
			time.Sleep(delay)
			_ = fence.Announce(device, mac) // The VM may have exited.
		}
	}()
}
