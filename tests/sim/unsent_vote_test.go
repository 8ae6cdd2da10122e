package sim

import (
	"fmt"
	"testing"
	"time"
)

// TestUnsentVoteBlocksNoRoster cuts two founders off while the other seats begin a change of the roster. One of those
// seats reboots on the founders' side, and the partition heals while a founder writes its vote for a restart. That
// founder's register hears the root again, so the vote is never sent.
func TestUnsentVoteBlocksNoRoster(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			o := layout(2, 2, 1)
			o.Seed, o.Kernel, o.Virtual, o.Disk, o.FoundWait = seed, true, true, 400*time.Millisecond, 10*time.Second
			playUnsentVote(startCluster(t, o))
		})
	}
}

// playUnsentVote plays the scenario of the previous test.
func playUnsentVote(s scenario) {
	s.Run(3 * time.Second)
	founders := s.ranked[:3]
	rebooted := without(s.voters(), founders...)[0]
	s.partition(founders[0], founders[1])
	s.vmChecker.Create(founders[2].machines, "vc", 1, "")
	s.Run(4 * time.Second)
	rebooted.powerOff()
	s.partition(founders[0], founders[1], rebooted)
	rebooted.powerOn()
	if !s.within(20*time.Second, func() bool { w := founders[1].daemon.writing; return w != nil && len(w.Votes) > 0 }) {
		s.t.Fatal("the scenario needs a vote of the second founder")
	}
	s.partition()
	s.agree(s.hosts, 2*time.Minute)
}
