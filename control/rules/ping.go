package rules

// A ping tests the network path between two hosts. It is a probe that belongs to no group, so a data plane answers it
// whatever the state of its registers, even before a cluster has formed. Answering changes nothing and wakes no daemon.
// Like every frame, a ping must be signed with the cluster's key.
//
// A ping has instance 0, which no cluster has. A data plane that does not know pings therefore drops it as a frame of
// an older instance, and is not disturbed either.

// FlagPing marks a ping and its reply. It is never combined with another flag.
const FlagPing Flags = 16

// HealthKernel is set in the Reply.Health of a ping's reply if the BPF program answered. If it is clear, the daemon
// answered through a socket.
const HealthKernel uint16 = 0x1000

// NewPing returns a ping that is signed with the given key. The reply repeats run and sequence as Ballot and Round.
func NewPing(cluster uint64, key uint8, run Ballot, sequence uint64) Frame {
	return Frame{Kind: KindProbe, Flags: FlagPing, Cluster: cluster, Key: key, Ballot: run, Round: sequence}
}

// IsPing reports whether f is a ping.
func (f *Frame) IsPing() bool { return f.Kind == KindProbe && f.Flags == FlagPing && f.Instance == 0 }

// IsPingReply reports whether f is the reply to a ping. A data plane leaves such a frame to the program that sent the
// ping.
func (f *Frame) IsPingReply() bool {
	return f.Kind == KindAnswer && f.Flags == FlagPing && f.Instance == 0
}

// AnswerPing rewrites a ping into its reply. health may contain HealthKernel and HealthOrphaned.
func (f *Frame) AnswerPing(health uint16) {
	f.Kind, f.Ask, f.Reply = KindAnswer, Ask{}, Reply{Health: health}
}
