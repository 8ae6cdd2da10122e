// Package explore looks for an order of events in which the real code of package control breaks agreement: two
// views under one number (G1), a step back (G2), two sides that both decide (G3), or a promise forgotten (G9); of
// virtual machines two placements in one view, or a move from a host that is there (V2), and an order lost that was
// confirmed (V3). Of several groups also a generation of a group that is begun twice, or an epoch with an older
// view of a group than the one before.
//
// None of these may depend on time, so nothing here happens in time: every host has a clock of
// its own that the explorer sets on as it likes, an interval or a long while at once. Frames
// and messages lie in the network until they are delivered, in any order, twice, or never.
// Daemons run when the explorer lets them; hosts crash and boot, daemons are restarted, members
// leave and come in, everybody may stand for leader at any time. What runs is control.Host and
// control.Kernel as they are; a world is copied and compared by the memory
// of its daemons (snapshot.go), without help from package control.
//
// Groups are founded, and their seats filled, in the way that they are in a cluster; exploring begins after that,
// or in the middle of something that breaks (Openings). Hosts of several groups are cut off and reached again, and
// hand over virtual machines that move, in walks only. In every other one of these walks time passes at all hosts
// alike, nobody whom the latest epoch is without may trust an earlier one (G4), and no machine runs on two hosts
// (V1). Everywhere else leases mean nothing. The operator's order to recover is no event here: tests/sim
// TestRecover gives it.
//
// # What a search covers
//
// Search visits every state that a given number of events can lead to from an opening, a state
// that a script has led to: two candidates, a join that crosses a removal, a hand-over that crosses
// an election, founders of whom one is late, and more. Inquiries lists the searches of every test
// run with what may happen in each; the log says how deep each went and how many states there were.
//
// Where anything may happen, and on each way one host at most leaves, comes back, crashes, boots or has its daemon
// restarted, every way of 8 events is visited of two hosts, of 6 or 7 of three, of 6 of four, and of 5 of five; of
// clusters with two or three groups ways of 3 to 8 events. Where only rounds go on, the ways of three hosts are
// visited to the end, but for one search that is 8 events deep, those of four are 11 deep and those of five 9, and
// frames may arrive again in most.
//
// An event is a frame or a message that arrives, a daemon that looks, time that passes at one host,
// an operator's order, a user's about virtual clusters, a crash, a boot, a restart. Exhaustive means: up
// to so many events every order of them, every loss, and where the limits say so every duplication, of
// every frame and message ever sent. It does not mean more events, other openings, or other amounts of time than an
// interval and a long while. Some inquiries let anything happen, others only frames that are on
// their way arrive, and these go on until nothing is left to happen. Where daemons look at once, probes,
// which bear on nothing but suspicion, are lost. Hosts are not taken for interchangeable: slots
// settle ties and ranks.
//
// A beat that is sent once more, directly or through others, to those who missed a round is for
// agreement the same frame twice: that is among what may happen to any, and retries of their own
// are left out.
//
// Two states of a host are one if all their memory is equal but for measurements and leases. Those
// states and what is sent are told apart by 64-bit hashes; whole worlds exactly.
//
// Walk takes one random way, hundreds of events long.
//
// WalkStalls is the exception that has real time, because it checks which nodes a network stall removes (G12). It
// explores the order of the events within each instant, and of the ports that return.
//
// An explorer that finds nothing proves little unless it finds what is there: tests/mutants breaks
// rules on purpose, and expects to be told.
//
//	go test ./tests/explore -v                              # searches, walks
//	go run ./tests/mutants/oracle -check search -depth 9 -opening "three stand"
//	go run ./tests/mutants/oracle -check walks -seeds 1000000
//	go run ./tests/mutants/oracle -check group-walks -seeds 100000
//	go run ./tests/mutants/oracle -check stall-walks -seeds 10000
//	go run ./tests/mutants/oracle -check walks -from 77 -seeds 1 -trace
package explore
