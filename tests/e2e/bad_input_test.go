package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// TestBadInput checks that each kind of invalid input is reported or counted, and does not affect the cluster.
func TestBadInput(t *testing.T) {
	t.Run("config", retryOnStall(func(t T) { badConfigs(t, sharedCluster(t)) }))
	t.Run("second daemon", retryOnStall(func(t T) { secondDaemon(t, sharedCluster(t)) }))
	t.Run("frames", retryOnStall(func(t T) { badFrames(t, sharedCluster(t)) }))
	t.Run("duplicate name", retryOnStall(func(t T) { duplicateName(t, sharedCluster(t)) }))
}

// checkViewUnchanged checks that the cluster still has its first view and leader.
func (r *rig) checkViewUnchanged(t T) {
	t.Helper()
	if d := r.agreed(r.Names()...); d.Epoch != r.first.Epoch || d.Hash != r.first.Hash || d.Leader != r.first.Leader {
		t.Errorf("the view changed from epoch %d (hash %s, leader %s) to epoch %d (hash %s, leader %s)",
			r.first.Epoch, r.first.Hash, r.first.Leader, d.Epoch, d.Hash, d.Leader)
	}
}

func badConfigs(t T, r *rig) {
	good, err := os.ReadFile(r.Nodes()[0].Config())
	r.must(err)
	swap := func(old, by string) string {
		if !strings.Contains(string(good), old) {
			t.Fatalf("no %q in the configuration", old)
		}
		return strings.Replace(string(good), old, by, 1)
	}
	for name, tc := range map[string]struct{ text, want string }{
		"unknown key":         {"color = \"red\"\n" + string(good), "color"},
		"invalid interval":    {swap(`interval    = "10ms"`, `interval    = "-3ms"`), "interval"},
		"invalid rounds":      {swap(`rounds      = 5`, `rounds      = 5000`), "rounds"},
		"duplicate node":      {swap(`nodes       = "n[`, `nodes       = "n02,n[`), "n02"},
		"node in no group":    {swap(`node        = "n01"`, `node        = "n77"`), "n77"},
		"founder in no group": {swap(`founders    = "n01,`, `founders    = "n66,`), "n66"},
		"not TOML":            {"= = =\n", "rollcall.toml"},
	} {
		path := filepath.Join(t.TempDir(), "rollcall.toml")
		r.must(os.WriteFile(path, []byte(tc.text), 0o644))
		out, err := exec.CommandContext(r.waitContext(), labtest.Command("rollcalld"), "--check", "--config", path).CombinedOutput()
		if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) {
			t.Errorf("%s: accepted (%v)", name, err)
		}
		if !strings.Contains(string(out), path+":") || !strings.Contains(string(out), tc.want) {
			t.Errorf("%s: the output does not contain both %s with a line number and %q:\n%s", name, path, tc.want, out)
		}
	}
	r.checkViewUnchanged(t)
}

func secondDaemon(t T, r *rig) {
	n := r.Nodes()[1]
	var output bytes.Buffer
	second := exec.CommandContext(r.waitContext(), labtest.Command("rollcalld"), "--config", n.Config(),
		"--socket", filepath.Join(t.TempDir(), "other.sock"))
	second.Stdout, second.Stderr = &output, &output
	r.must(r.Network().Start(n.Name, second))
	if err := second.Wait(); err == nil {
		t.Error("a second daemon exited with status 0")
	}
	if want := fmt.Sprint(n.PID()); !strings.Contains(output.String(), want) || !strings.Contains(output.String(), netlab.Interface) {
		t.Errorf("the output does not name both %s and process %s:\n%s", netlab.Interface, want, &output)
	}
	r.checkViewUnchanged(t)
}

// duplicateName checks that a node that is configured with another node's name waits and reports why, and that the
// other node stays in the view.
func duplicateName(t T, r *rig) {
	victim := r.members(1)[0]
	n := r.named(victim)
	namesake := r.without(victim, r.first.Leader)[0]
	good, err := os.ReadFile(n.Config())
	r.must(err)
	bad := strings.Replace(string(good), fmt.Sprintf("node        = %q", victim), fmt.Sprintf("node        = %q", namesake), 1)
	r.must(r.Kill(victim))
	rest := r.agreed(r.without(victim)...)
	refusedConfig(t, r, n, good)
	r.must(os.WriteFile(n.Config(), []byte(bad), 0o644))
	r.must(r.Boot(victim))
	r.until("the daemon answers", []string{victim}, func(s cluster.NodeState) bool { return s.View != nil })
	r.eventually(n, "the node reports that its name is taken", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "name_taken" })
	if d := r.agreed(r.without(victim)...); d.Epoch != rest.Epoch || d.Hash != rest.Hash {
		t.Errorf("the epoch changed from %d to %d", rest.Epoch, d.Epoch)
	}
	r.must(r.Kill(victim))
	r.must(os.WriteFile(n.Config(), good, 0o644))
	r.must(r.Boot(victim))
	r.agreed(r.Names()...)
}

// refusedConfig checks that the lab reports why a daemon exited, using a configuration with an unknown key.
func refusedConfig(t T, r *rig, n *cluster.Node, good []byte) {
	r.must(os.WriteFile(n.Config(), append([]byte("no_such_key = 1\n"), good...), 0o644))
	err := r.Boot(n.Name)
	if err == nil { // Boot returned before the daemon exited.
		err = r.WaitForAPI(r.waitContext(), n.Name)
	}
	if err == nil || !strings.Contains(err.Error(), n.Name) || !strings.Contains(err.Error(), "no_such_key") {
		t.Errorf("starting %s with an unknown key returned %v, want an error that names both", n.Name, err)
	}
}

// injector sends handcrafted packets from one lab node's namespace to another lab node.
type injector struct {
	*rig
	from, to *cluster.Node
	socket   int
	keys     *wire.Keys
	toSlot   uint16
	other    publish.Member // other is a third node, which the packets claim to come from.
}

func (i *injector) probe() rules.Frame {
	return rules.Frame{
		Kind: rules.KindProbe, Cluster: wire.ClusterID(i.Options().Lab), Instance: i.first.Instance,
		Key: i.keys.First, From: i.other.Slot, To: i.toSlot, Round: 1, Sent: plane.Now(),
	}
}

func (i *injector) sign(f rules.Frame) []byte { return wire.AppendFrame(nil, &f, i.keys) }

// packet wraps a payload in Ethernet, IPv4 and UDP headers with the given destination address.
func (i *injector) packet(payload []byte, to [4]byte) []byte {
	ip := make([]byte, 20)
	ip[0], ip[8], ip[9] = 0x45, 64, 17
	binary.BigEndian.PutUint16(ip[2:], uint16(28+len(payload)))
	from := i.from.IPv4.As4()
	copy(ip[12:], from[:])
	copy(ip[16:], to[:])
	sum := uint32(0)
	for at := 0; at < 20; at += 2 {
		sum += uint32(binary.BigEndian.Uint16(ip[at:]))
	}
	sum = sum>>16 + sum&0xffff
	binary.BigEndian.PutUint16(ip[10:], ^uint16(sum+sum>>16))
	p := append([]byte(i.to.MAC), i.from.MAC...)
	p = append(append(p, 0x08, 0x00), ip...)
	p = binary.BigEndian.AppendUint16(p, 40000)
	p = binary.BigEndian.AppendUint16(p, plane.DefaultPort)
	p = binary.BigEndian.AppendUint16(p, uint16(8+len(payload)))
	return append(append(p, 0, 0), payload...)
}

func (i *injector) open(t T) {
	t.Helper()
	i.must(i.Network().Inside(i.from.Name, func() error {
		eth, err := net.InterfaceByName(netlab.Interface)
		if err != nil {
			return err
		}
		if i.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0); err != nil {
			return err
		}
		return unix.Bind(i.socket, &unix.SockaddrLinklayer{Ifindex: eth.Index})
	}))
	t.Cleanup(func() { unix.Close(i.socket) })
}

// sendAndCount sends a packet and polls until the target has counted it under the given reason.
func (i *injector) sendAndCount(t T, what string, packet []byte, reason rules.Reason) {
	t.Helper()
	before, err := i.to.Client().Stats(i.waitContext())
	i.must(err)
	i.must(unix.Send(i.socket, packet, 0))
	for end := time.Now().Add(waitTimeout); ; time.Sleep(time.Millisecond) {
		now, err := i.to.Client().Stats(i.waitContext())
		i.must(err)
		if now.Frames[reason.String()] > before.Frames[reason.String()] {
			return
		}
		if time.Now().After(end) {
			t.Errorf("%s: not counted as %s", what, reason)
			return
		}
	}
}

// captureHeartbeat captures a heartbeat from the leader to the target on the bridge.
func (i *injector) captureHeartbeat() []byte {
	i.Helper()
	var once sync.Once
	caught := make(chan []byte, 1)
	stop, err := i.Network().Capture(func(p netlab.Packet) {
		const udp = 42
		if len(p.Data) != udp+wire.FrameLen || !bytes.Equal(p.Data[:6], i.to.MAC) {
			return
		}
		if f, why := wire.ParseFrame(p.Data[udp:], i.keys); why == rules.ReasonNone && f.Kind == rules.KindHeartbeat {
			once.Do(func() { caught <- bytes.Clone(p.Data) })
		}
	})
	i.must(err)
	select {
	case b := <-caught:
		_, err := stop()
		i.must(err)
		return b
	case <-i.waitContext().Done():
		i.Fatal("no heartbeat was captured")
		return nil
	}
}

// newInjector returns an injector that sends from node from to node to, and claims to be node other.
func (r *rig) newInjector(t T, from, to, other string) *injector {
	t.Helper()
	i := &injector{rig: r}
	var err error
	i.from, err = r.Node(from)
	r.must(err)
	i.to, err = r.Node(to)
	r.must(err)
	i.keys, err = r.Keys()
	r.must(err)
	for _, m := range r.first.Members {
		switch m.Name {
		case to:
			i.toSlot = m.Slot
		case other:
			i.other = m
		}
	}
	i.open(t)
	return i
}

func badFrames(t T, r *rig) {
	names := r.without(r.first.Leader)
	i := r.newInjector(t, names[0], names[1], names[2])
	third := r.named(names[2])
	to := i.to.IPv4.As4()

	i.sendAndCount(t, "valid probe", i.packet(i.sign(i.probe()), to), rules.ReasonProbeAnswered)
	frames, err := r.Record()
	r.must(err)
	good := i.sign(i.probe())
	with := func(change func(*rules.Frame)) []byte {
		f := i.probe()
		change(&f)
		return i.packet(i.sign(f), to)
	}
	patched := func(at int, value byte) []byte {
		b := bytes.Clone(good)
		b[at] = value
		return i.packet(b, to)
	}
	plain := i.packet(good, to)
	tagged := append(bytes.Clone(plain[:12]), 0x81, 0x00, 0x00, 0x07)
	tagged = append(tagged, plain[12:]...)
	replayed := i.captureHeartbeat()
	// Replace the source MAC address, so that the bridge does not learn a wrong port for the leader.
	copy(replayed[6:12], i.from.MAC)
	for _, tc := range []struct {
		what   string
		packet []byte
		reason rules.Reason
	}{
		{"short", i.packet(good[:100], to), rules.ReasonBadLength},
		{"long", i.packet(append(bytes.Clone(good), 0, 0, 0, 0), to), rules.ReasonBadLength},
		{"wrong magic", patched(0, 0), rules.ReasonBadVersion},
		{"wrong version", patched(4, 99), rules.ReasonBadVersion},
		{"wrong kind", patched(5, 99), rules.ReasonBadKind},
		{"wrong tag", patched(wire.FrameLen-1, good[wire.FrameLen-1]^1), rules.ReasonBadTag},
		{"empty key slot", patched(34, 1-i.keys.First), rules.ReasonUnknownKey},
		{"key slot out of range", patched(34, wire.KeySlots), rules.ReasonUnknownKey},
		{"another cluster", with(func(f *rules.Frame) { f.Cluster++ }), rules.ReasonBadCluster},
		{"an earlier instance", with(func(f *rules.Frame) { f.Instance-- }), rules.ReasonBadInstance},
		{"another group", with(func(f *rules.Frame) { f.Group++ }), rules.ReasonNotMember},
		{"another slot", with(func(f *rules.Frame) { f.To = i.other.Slot }), rules.ReasonBadSlot},
		{"another host's address", i.packet(good, third.IPv4.As4()), rules.ReasonBadDestination},
		{"unsolicited reply", with(func(f *rules.Frame) { f.Kind = rules.KindReply }), rules.ReasonNotAsking},
		{"replayed", replayed, rules.ReasonOldRound},
		{"VLAN tag", tagged, rules.ReasonVLANTagged},
	} {
		i.sendAndCount(t, tc.what, tc.packet, tc.reason)
	}
	r.must(frames.Stop())
	for _, s := range frames.All() {
		if s.Node == i.to.Name && (s.Frame.Kind == rules.KindAnswer || s.Frame.Round == 1) {
			t.Errorf("answered: %+v", s.Frame)
		}
	}
	r.checkViewUnchanged(t)
}
