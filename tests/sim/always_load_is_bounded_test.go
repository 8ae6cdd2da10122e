package sim

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/must"
)

// This file checks that messages form no loop and that few nodes of a group ask other groups (G15). It also checks that
// daemons neither spin nor grow, and that an idle cluster is quiet.

// TestFewNodesOfAGroupAskOutside counts the nodes of a large group that send requests to other groups (G15).
func TestFewNodesOfAGroupAskOutside(t *testing.T) {
	faults := map[string]func(s scenario, group []*host){
		"all daemons restart": func(s scenario, group []*host) {
			restartDaemons(group...)
		},
		"the lowest ranks stay off": func(s scenario, group []*host) {
			each(group, (*host).powerOff)
			s.Run(3 * time.Second)
			each(group[8:], (*host).powerOn)
		},
		"the uplink stalls": func(s scenario, group []*host) {
			s.partition(group...)
			s.Run(5 * time.Second)
			s.partition()
		},
	}
	for name, fault := range faults {
		o := multiGroup(4, 3)
		o.Hosts, o.Sizes, o.Kernel, o.Relays = 73, []int{3, 3, 3, 64}, true, true
		s := startCluster(t, o)
		callers := map[*host]bool{}
		for _, m := range s.messagesDuring(func() { fault(s, s.hostsIn(3)); s.Run(15 * time.Second) }) {
			if k := m.Message.Kind; m.by.group == 3 && s.hostOf(m.To).group != 3 && (k == protocol.MessageJoin || k == protocol.MessageWant) {
				callers[m.by] = true
			}
		}
		if t.Logf("%s: %d callers", name, len(callers)); len(callers) > 16 {
			t.Errorf("%s: %d of 64 nodes asked outside their group", name, len(callers))
		}
	}
}

// TestWaitingNodesSearchSlowly boots most of a crowded group while the founders are off. In a real cluster, each request
// between two of those nodes needs a new connection. They must still find the few running members in time.
func TestWaitingNodesSearchSlowly(t *testing.T) {
	o := defaultTiming(withThreeFounders(128))
	o.Aliases = NameAliases
	s := newScenario(t, o)
	waiting := s.hosts[8:]
	s.waitBehindPartition(s.hosts[:8], waiting)

	const seconds = 20
	requests := 0
	for _, m := range s.messagesDuring(func() { s.Run(seconds * time.Second) }) {
		if m.Message.Kind == protocol.MessageJoin && slices.Contains(waiting, s.hostOf(m.To)) {
			requests++
		}
	}
	if limit := len(waiting) * seconds / 2; requests == 0 || requests > limit {
		t.Errorf("the waiting nodes sent each other %d requests, want 1 to %d", requests, limit)
	}
	s.partition()
	began := s.Now
	s.agree(s.ranked[3:], RecoveryTime)
	t.Logf("%d requests; all nodes joined after %v", requests, s.Now-began)
}

// TestSlowBootOfOneGroupSharesEpochs adds a node every half second to a crowded group that is the whole cluster.
func TestSlowBootOfOneGroupSharesEpochs(t *testing.T) {
	const first, later = 66, 40
	s := newScenario(t, defaultTiming(realisticGroup(first+later)))
	each(s.hosts[:first], (*host).powerOn)
	s.agree(s.hosts[:first], time.Minute)
	epoch := func() uint64 { return s.leader().kernel.Registers[0].Committed.Seq }
	before := epoch()
	for _, h := range s.hosts[first:] {
		h.powerOn()
		s.Run(500 * time.Millisecond)
	}
	s.agree(s.hosts, 6*time.Second)
	if epochs := epoch() - before; epochs > later/4 {
		t.Errorf("%d nodes caused %d epochs, want at most %d", later, epochs, later/4)
	}

	s.partition(s.hosts[first])
	s.agree(s.except(s.hosts[first]), time.Second)
	s.partition()
	s.agree(s.hosts, 2*time.Second) // A former member waits for no wave.

	s.crash(time.Second, s.hosts[first+1])
	s.Run(10 * time.Second)
	restartDaemons(s.leader())
	s.Run(time.Second)
	s.hosts[first+1].powerOn()
	s.agree(s.hosts, 2*time.Second) // A daemon's first view starts no wave.
}

// TestLeaderIgnoresItsOwnReply delivers a founder's report to its sender, which has become the root since. The root
// replies to itself. If it took that reply for another report, the simulator would find its daemon spinning.
func TestLeaderIgnoresItsOwnReply(t *testing.T) {
	s := startCluster(t, multiGroup(3, 3))
	s.Run(5 * time.Second)
	root := s.root()
	seat := root.kernel.Registers[rules.SeatAt(1)]
	root.daemon.inbox = append(root.daemon.inbox, &protocol.Message{
		Kind: protocol.MessageHeld, Cluster: "sim", Level: 1, Seat: true, From: root.peer,
		Instance: seat.Instance, Version: 1, Epoch: seat.Committed.Seq,
	})
	root.scheduleStep()
	s.expectValidFor(time.Second, s.hosts)
}

// TestUnansweredVMCommandsFormNoLoop submits opposite commands whose confirmations are lost. Each host repeats its
// command with every epoch, which must not cause yet another epoch (G15).
func TestUnansweredVMCommandsFormNoLoop(t *testing.T) {
	s, senders := startWithUnansweredSenders(t)
	before := s.Epochs
	s.vmChecker.Create(senders[0].machines, "vc", 2, "")
	s.vmChecker.SubmitCommand(senders[1].machines, "vc", virtual.Command{Kind: virtual.CommandDelete, Names: "vc"})
	s.Run(20 * time.Second)
	if epochs := s.Epochs - before; epochs > 4 {
		t.Errorf("two commands caused %d epochs, want at most 4", epochs)
	}
}

// TestIdleClusterIsQuiet checks that the daemons of an idle cluster, including the root, step only for housekeeping and
// send no messages.
func TestIdleClusterIsQuiet(t *testing.T) {
	const seconds = 10
	s := startCluster(t, multiGroup(3, 4))
	before := s.Steps
	s.Run(seconds * time.Second)
	if n := s.Steps - before; n > seconds*len(s.hosts)*5/4 {
		t.Errorf("%d hosts took %d steps in %d s", len(s.hosts), n, seconds)
	}
	s.expectNoMessages(seconds * time.Second)
}

// TestLeaderRecognizesContactsAsVoters checks that a healthy cluster sends no message (D5). The leader must announce
// the cluster only to contacts that are not voters.
func TestLeaderRecognizesContactsAsVoters(t *testing.T) {
	withEachContactForm(t, defaults(1), func(s scenario) { s.expectNoMessages(10 * time.Second) })
}

// TestBootsWithoutSpinning checks that daemons do not step much more often than they receive messages while a cluster
// boots. This includes the time in which the root has yet to form its own group.
func TestBootsWithoutSpinning(t *testing.T) {
	s := boot(t, multiGroup(3, 4))
	s.agree(s.hosts, 60*time.Second)
	seconds := int(s.Now/time.Second) + 1
	t.Logf("%d steps, %d messages, %d s", s.Steps, s.Messages, seconds)
	if most := 3*s.Messages + 5*seconds*len(s.hosts); s.Steps > most {
		t.Errorf("%d hosts took %d steps for %d messages in %d s, want at most %d", len(s.hosts), s.Steps, s.Messages, seconds, most)
	}
}

// TestEpochsWhileBooting checks that the root admits groups in batches for any order of starts. An epoch that removes
// no member must come at least 100 ms after the previous one, unless that was empty.
func TestEpochsWhileBooting(t *testing.T) {
	for seed := range uint64(4) {
		o := multiGroup(12, 4)
		o.Seed = seed
		s := newScenario(t, o)
		random := rand.New(rand.NewPCG(seed, 1))
		epochs, last := 0, -time.Second
		s.afterDecision = func(level uint8, p rules.Proposal) {
			if level == 0 {
				return
			}
			epochs++
			if p.Old.Minus(p.New).Empty() && s.Epochs > 0 && s.Now-last < 100*time.Millisecond {
				t.Errorf("seed %d: epoch %d at %v, the previous one at %v", seed, p.Seq, s.Now, last)
			}
			last = s.Now
		}
		for _, i := range random.Perm(len(s.hosts)) {
			s.hosts[i].powerOn()
			s.Run(time.Duration(random.Int64N(int64(time.Second))))
		}
		s.agree(s.hosts, 60*time.Second)
		s.Run(15 * time.Second) // Wait until all seats are filled.
		t.Logf("seed %d: %d epochs, the last after %v; %d seats", seed, epochs, last, s.seats())
		if s.seats() != 7 {
			t.Errorf("seed %d: %d seats of 7", seed, s.seats())
		}
	}
}

// TestDaemonsDoNotSpin checks that daemons step only in response to events while they wait for founders, while the
// cluster and its groups form, and after a whole group has failed.
func TestDaemonsDoNotSpin(t *testing.T) {
	for groups := 2; groups <= 5; groups++ {
		s := newScenario(t, multiGroup(groups, 3))
		founder, others := s.hosts[0], s.hosts[1:]
		each(others, (*host).powerOn)
		s.expectNoBusyLoop(t, 20*time.Second)
		founder.powerOn()
		s.expectNoBusyLoop(t, 20*time.Second)
		s.agree(s.hosts, 10*time.Second)
		lost := s.hostsIn(s.hosts[len(s.hosts)-1].group)
		each(lost, (*host).powerOff)
		s.expectNoBusyLoop(t, 10*time.Second)
		each(lost, (*host).powerOn)
		s.expectNoBusyLoop(t, 20*time.Second)
		s.agree(s.hosts, 30*time.Second)
	}
}

// TestRootDoesNotSpinWhileJoinWaits stops a successor that has asked for its group's slot before it confirms the
// roster. The root, which also has seats to assign, must step only in response to events.
func TestRootDoesNotSpinWhileJoinWaits(t *testing.T) {
	s := startCluster(t, multiGroup(3, 4))
	root := s.leaderOf(1, 0)
	group := (root.group + 1) % 3
	victim := s.leaderOf(0, group)
	given := false
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for i := range out.Messages {
			m := &out.Messages[i]
			if h != root || m.Message.Kind != protocol.MessageRoster || m.Message.Level != 1 {
				continue
			}
			for _, other := range s.hostsIn(group) {
				if strings.HasPrefix(m.To, other.name+":") && other != victim && other.daemon.state == daemonRunning {
					other.stopDaemon()
					given = true
				}
			}
		}
	}
	victim.powerOff()
	if !s.within(30*s.Interval, func() bool { return given }) {
		t.Fatal("invalid test setup: no successor was given the slot")
	}
	s.expectNoBusyLoop(t, 20*s.Interval)
}

// TestLeaderSleepsAfterRemovedNodeReturns cuts a member off until it has been removed and has campaigned.
func TestLeaderSleepsAfterRemovedNodeReturns(t *testing.T) {
	for _, multicast := range []bool{false, true} {
		o := defaults(1)
		o.Kernel, o.Multicast = true, multicast
		s := startGroupWith(t, o)
		leader, member := s.leader(), s.followers(4)[3]
		steps := func() int {
			before := leader.daemon.steps
			s.Run(time.Minute)
			return leader.daemon.steps - before
		}
		before := steps()
		s.isolate(member.id, true)
		s.Run(2 * time.Second)
		s.isolate(member.id, false)
		s.expectAgreement("the node has rejoined", s.hosts)
		s.Run(time.Minute)
		if after := steps(); after > 10*before {
			t.Errorf("multicast %v: the idle leader took %d steps a minute before the outage, and %d a minute long after it",
				multicast, before, after)
		}
	}
}

// TestFormerLeaderBecomesIdle checks that a former leader vacates its group's slot and stops sending messages. It
// cannot learn of the change from heartbeats, because these now go to the new leader.
func TestFormerLeaderBecomesIdle(t *testing.T) {
	s := startCluster(t, multiGroup(3, 6))
	group := (s.leaderOf(1, 0).group + 1) % 3
	var former *host
	// Find a former leader without a seat, because voters are sent the roster anyway.
	for former == nil || slices.Contains(s.voters(), former) {
		former = s.leaderOf(0, group)
		former.command(protocol.CommandResign, 0)
		s.Run(10 * time.Second)
		if s.leaderOf(0, group) == former {
			t.Fatalf("%s still leads", former.name)
		}
	}
	if state := former.kernel.Registers[rules.LeaderAt(1)].State; state != rules.RegisterVacant {
		t.Errorf("%s has not given up the slot of its group:\n%s", former.name, s.Describe())
	}
	s.expectNoMessages(10 * time.Second)
}

// reachableBytes returns the bytes that can be reached from v, not counting those in seen.
func reachableBytes(v reflect.Value, seen map[uintptr]bool) (n int) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() && !seen[v.Pointer()] {
			seen[v.Pointer()] = true
			n = int(v.Type().Elem().Size()) + reachableBytes(v.Elem(), seen)
		}
	case reflect.Interface:
		if !v.IsNil() {
			n = reachableBytes(v.Elem(), seen)
		}
	case reflect.String:
		n = v.Len()
	case reflect.Struct:
		for i := range v.NumField() {
			n += reachableBytes(v.Field(i), seen)
		}
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Slice {
			n = v.Cap() * int(v.Type().Elem().Size())
		}
		for i := range v.Len() {
			n += reachableBytes(v.Index(i), seen)
		}
	case reflect.Map:
		for i := v.MapRange(); i.Next(); {
			n += int(v.Type().Key().Size()+v.Type().Elem().Size()) + reachableBytes(i.Key(), seen) + reachableBytes(i.Value(), seen)
		}
	}
	return n
}

// TestDaemonsDoNotGrow reboots and isolates hosts 1,500 times, and compares the size of a daemon that never restarts.
func TestDaemonsDoNotGrow(t *testing.T) {
	must.Suite(t, "long")
	o := multiGroup(3, 5)
	o.Kernel, o.Quarantine, o.Prefer = true, 1000, []string{"g0n0"}
	s := startCluster(t, o)
	var sizes []int
	for i := 1; i <= 1500; i++ {
		h := s.hosts[1+s.rng.IntN(len(s.hosts)-1)]
		if i%2 == 0 {
			h.powerOff()
		} else {
			s.isolate(h.id, true)
		}
		s.Run(2 * time.Second)
		s.isolate(h.id, false)
		h.powerOn()
		s.agree(s.hosts, 2*time.Minute)
		if i%300 == 0 {
			sizes = append(sizes, reachableBytes(reflect.ValueOf(s.hosts[0].daemon.Host), map[uintptr]bool{}))
		}
	}
	t.Logf("bytes after every 300 faults: %v; %d epochs in %v", sizes, s.Epochs, s.Now)
	if sizes[4] > sizes[0]*5/4 {
		t.Error("the daemon's state grows")
	}
}

// TestJoiningFounderQueriesOnlyTheLeader reboots a founder whose admission is delayed. Its queries must not keep all
// members busy. If the members then lose power, it must query them again and restart the cluster.
func TestJoiningFounderQueriesOnlyTheLeader(t *testing.T) {
	s := startSlowGroup(t, 12, 3)
	founder, others := s.hosts[0], s.hosts[1:]
	founder.powerOff()
	s.agree(others, time.Minute)
	queries := map[*host]int{}
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool {
			if h == founder && e.Message.Kind == protocol.MessageAsk {
				queries[s.hostOf(e.To)]++
			}
			return h == founder && e.Message.Kind == protocol.MessageJoin
		})
	}
	founder.powerOn()
	s.Run(20 * time.Second)
	for _, h := range others {
		if isRepeated := queries[h] > 2; isRepeated != (h == s.leader()) {
			t.Errorf("%s got %d queries while %s led", h.name, queries[h], s.leader().name)
		}
	}
	survivors := s.except(s.leader())
	each(others, (*host).powerOff)
	each(survivors[1:], (*host).powerOn)
	clear(queries)
	s.Run(5 * time.Second)
	if last := survivors[len(survivors)-1]; queries[last] == 0 {
		t.Errorf("%s got no further query after the leader had failed", last.name)
	}
	s.afterStep = nil
	s.agree(survivors, time.Minute)
}

// TestFounderThatMissesTheLeaderQueriesFewVoters reboots a founder of a large group, and loses the leader's answers. A
// real founder loses them if the answers of the other voters fill its queue.
func TestFounderThatMissesTheLeaderQueriesFewVoters(t *testing.T) {
	s := startCluster(t, defaultTiming(realisticGroup(80)))
	s.Run(5 * time.Second)
	founder := s.followers(1)[0]
	s.crash(time.Minute, founder)
	s.cutBoth(founder, s.leader())
	founder.powerOn()
	s.Run(2 * time.Second)
	queries := 0
	for _, m := range s.messagesDuring(func() { s.Run(10 * time.Second) }) {
		if m.by == founder && m.Message.Kind == protocol.MessageAsk {
			queries++
		}
	}
	if queries == 0 || queries > 200 {
		t.Errorf("the founder sent %d queries in 10 s, want 1 to 200", queries)
	}
	s.partition()
	s.agree(s.hosts, RecoveryTime)
}
