package rules

// A ping tests the network path between two hosts. It is a probe that belongs to no group, so a data plane answers it
// whatever the state of its registers, even before a cluster has formed. Answering changes nothing and wakes no daemon.
// Like every frame, a ping must be signed with the cluster's key.
//
// A ping has instance 0, which no cluster has. A data plane that does not know pings therefore drops it as a frame of
// an older instance, and is not disturbed either.
//
// Only a ping and its reply may be followed by padding, which must consist of zeros and is not signed. The reply keeps
// the padding, so that one ping tests packets of its size in both directions.

// FlagPing marks a ping and its reply. It is never combined with another flag.
const FlagPing Flags = 16

// HealthKernel is set in the Reply.Health of a ping's reply if the BPF program answered. If it is clear, the daemon
// answered through a socket.
const HealthKernel uint16 = 0x1000

// HealthOverflowed is set in the Reply.Health of a ping's reply if the daemon's socket has recently dropped packets. An
// unanswered ping then says nothing about the network. In heartbeat replies the bit has another meaning.
const HealthOverflowed uint16 = 0x0001

// NewPing returns a ping that is signed with the given key. The reply repeats run and sequence as Ballot and Round.
func NewPing(cluster uint64, key uint8, run Ballot, sequence uint64) Frame {
	return Frame{Kind: KindProbe, Flags: FlagPing, Cluster: cluster, Key: key, Ballot: run, Round: sequence}
}

// SetPingDSCP records in a ping the DSCP with which it is sent, so that a daemon can use it for the reply. The BPF
// program does not need it, because it reuses the request's IP header.
func (f *Frame) SetPingDSCP(dscp uint8) { f.Ask.Seq = 1 + uint64(dscp) }

// PingDSCP returns the DSCP that SetPingDSCP recorded, and false if there is none or it is out of range.
func (f *Frame) PingDSCP() (dscp uint8, ok bool) { return uint8(f.Ask.Seq - 1), f.Ask.Seq-1 < 64 }

// IsPing reports whether f is a ping.
func (f *Frame) IsPing() bool { return f.Kind == KindProbe && f.Flags == FlagPing && f.Instance == 0 }

// IsPingReply reports whether f is the reply to a ping. A data plane leaves such a frame to the program that sent the
// ping.
func (f *Frame) IsPingReply() bool {
	return f.Kind == KindAnswer && f.Flags == FlagPing && f.Instance == 0
}

// AnswerPing rewrites a ping into its reply. health may contain HealthKernel, HealthOrphaned and
// HealthOverflowed.
func (f *Frame) AnswerPing(health uint16) {
	f.Kind, f.Ask, f.Reply = KindAnswer, Ask{}, Reply{Health: health}
}
