package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that running nodes expose a head node whose record has gone backward (G1 and G2).

// outliveSnapshots takes a snapshot of each head node, and then restarts the top level and lets some epochs pass.
func (s scenario) outliveSnapshots(heads []*host, member *host) {
	s.workOnHead(Injection{Fault: faultSnapshot})
	powerCycle(heads...)
	s.agree(s.hosts, RecoveryTime)
	for range 8 {
		s.shutDownInTurn(member)
		member.powerOn()
		s.agree(s.hosts, RecoveryTime)
	}
}

func TestRolledBackHeadsContinueWithHigherNumbers(t *testing.T) {
	for count := 1; count <= 3; count++ {
		s, heads, rack := startHeads(t, count)
		s.outliveSnapshots(heads, rack[2])
		each(heads, (*host).rollBack)
		s.agree(s.hosts, RecoveryTime)
		rack[2].powerOff()
		s.agree(s.except(rack[2]), 2*time.Second)
	}
}

// TestOnlyHeadIsRolledBackRepeatedly returns to one snapshot several times, and then to a copy of its files. The cluster
// gets a new identity on the way, so the snapshot then holds the record of another cluster.
func TestOnlyHeadIsRolledBackRepeatedly(t *testing.T) {
	s, heads, rack := startHeads(t, 1)
	s.outliveSnapshots(heads, rack[2])
	for _, isCopy := range []bool{false, false, false, true, true} {
		before := rack[0].daemon.view.Instance
		heads[0].powerOff()
		s.Run(5 * time.Second)
		heads[0].savedFiles.isCopy = isCopy
		heads[0].rollBack()
		s.agree(s.hosts, RecoveryTime)
		if after := rack[0].daemon.view.Instance; after <= before {
			t.Fatalf("instance %d follows instance %d", after, before)
		}
	}
}

// TestRollbackToBeforeTheFirstVMFencesAllGuests restores the only head node from a snapshot without a VM table. New VMs
// reuse the IDs of the lost ones, so no host may keep the membership under which it ran those (V1). The snapshot's file may
// lack the VM hosts too.
func TestRollbackToBeforeTheFirstVMFencesAllGuests(t *testing.T) {
	for _, hasFileVMHosts := range []bool{true, false} {
		o := defaultTiming(withServiceNodes(1, 1, 2, 2))
		o.Virtual = true
		s := startCluster(t, o)
		s.Run(5 * time.Second)
		s.workOnHead(Injection{Fault: faultSnapshot})
		racks := s.hosts[1:]
		before := incarnations(racks)
		s.Virtual = hasFileVMHosts
		s.hosts[0].rollBack()
		s.Virtual = true
		s.agree(s.hosts, RecoveryTime)
		for i, after := range incarnations(racks) {
			if after == before[i] {
				t.Errorf("%s has kept its incarnation (VM hosts in the head node's file: %t)", racks[i].name, hasFileVMHosts)
			}
		}
	}
}

// TestRolledBackHeadMissesAnInstance rolls back a head node that its group then admits to the later instance. The head
// node's link comes up immediately, or late.
func TestRolledBackHeadMissesAnInstance(t *testing.T) {
	for _, isLinkLate := range []bool{false, true} {
		s := startCluster(t, defaultTiming(withServiceNodes(1, 3, 2)))
		s.workOnHead(Injection{Fault: faultSnapshot})
		powerCycle(s.hosts...)
		s.agree(s.hosts, RecoveryTime)
		s.require("a later instance", s.ranked[0].record().Instance == 2)
		s.isolate(0, isLinkLate)
		s.ranked[0].rollBack()
		if isLinkLate {
			s.Run(s.FoundWait / 2)
			s.isolate(0, false)
		}
		s.agree(s.hosts, RecoveryTime)
	}
}

// TestLateNodeExposesRolledBackHead lets the head node repeat a generation before it hears the only node that has seen
// that generation. The node's leader has rebooted since, and knows nothing of it. The repeated numbers break G1, which
// the guarantees allow here, so only the node's lease is checked.
func TestLateNodeExposesRolledBackHead(t *testing.T) {
	o := defaultTiming(withServiceNodes(1, 1, 3, 2))
	o.Only = "liveness"
	s := startCluster(t, o)
	head, rack, other := s.ranked[0], s.hostsIn(1), s.hostsIn(2)
	s.outliveSnapshots([]*host{head}, other[1])
	witness := s.followerIn(1)
	seen := witness.reg.Epoch
	head.powerOff()
	each(other, (*host).powerOff)
	s.Run(5 * time.Second)
	for _, h := range without(rack, witness) { // These registers keep their place in the group.
		h.reg.Epoch = 0
		*h.kernel.Registers[rules.LeaderAt(1)] = rules.Register{Incarnation: h.NewIncarnation(rules.LeaderAt(1))}
		restartDaemons(h)
	}
	witness.stopDaemon()
	head.rollBack()
	s.require("a repeated generation", s.Until(RecoveryTime, func() bool { return head.hasValidView() && head.daemon.view.Top.Len() == 4 }))
	s.require("a lower epoch", head.daemon.view.Instance == 1 && head.daemon.view.Epoch() < seen)
	s.Run(2 * time.Second)
	s.require("a lease in the group, but none for the frozen view", witness.reg.Leased(witness.Clock()) && !witness.hasValidView())
	witness.contDaemon()
	s.agree(slices.Concat([]*host{head}, rack), RecoveryTime)
}

// TestIdentityOutlastsForeignHead lets a head node with the record of another cluster query a node that has rebooted.
// An operator finds the correct identity on such nodes.
func TestIdentityOutlastsForeignHead(t *testing.T) {
	s, heads, rack := startHeads(t, 3)
	node := rack[0]
	node.isInMemory = false
	each(s.hosts, (*host).powerOff)
	node.powerOn()
	s.Run(time.Second)
	foreign := s.administration.identity + 1
	node.inject(&protocol.Message{Kind: protocol.MessageAsk, Cluster: clusterName, Level: 1, From: heads[2].peer, Identity: foreign})
	s.Run(time.Second)
	shown := node.daemon.Status(node.Clock(), node.registers()).Founders
	if want := s.administration.identity; shown.Identity() != want || node.lastFounders.Identity() != want {
		t.Errorf("the node shows the identity %v and has stored %v, want %v", shown.Identity(), node.lastFounders.Identity(), want)
	}
}
