package sim

import (
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"rollcall/control"
)

// repeatMessages makes a run deliver a third of its messages a second time, up to 300 intervals later.
func repeatMessages(o *Options) {
	r := rand.New(rand.NewPCG(o.Seed, 1))
	o.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		w := h.w
		for i := range out.Messages {
			to := w.hostOf(out.Messages[i].To)
			if to == nil || out.RecordFirst || r.IntN(3) != 0 { // A message that waits for the disk may never be sent.
				continue
			}
			body, _ := json.Marshal(&out.Messages[i].Message)
			delay := w.PreemptMax + time.Duration(r.Float64()*float64(pick(r, 10, 60, 300))*float64(w.Interval))
			w.After(delay, func() { w.inSafetyPhase(func() { to.deliver(&message{body: body}) }) })
		}
	}
}

// TestRepeatedMessagesBreakNoGuarantee plays random runs in which old messages arrive again.
func TestRepeatedMessagesBreakNoGuarantee(t *testing.T) {
	for name, draw := range map[string]func(uint64) Options{"votes": drawVotes, "restarts": drawRestarts, "groups": DrawGroups} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(10) {
				o := draw(seed)
				if o.Class != Chaos {
					continue
				}
				repeatMessages(&o)
				if r := Run(o, nil); r.Violation != nil {
					t.Errorf("seed %d: %s: %.300v", seed, r.Outcome, r.Violation)
				}
			}
		})
	}
}

// TestCheckerDetectsMessageLoop makes the daemons answer their first messages, and then each such answer.
func TestCheckerDetectsMessageLoop(t *testing.T) {
	o := defaults(1)
	o.afterStep = func(h *host, in *control.HostInput, out *control.HostOutput) {
		if m := in.Message; m != nil && (h.daemon.steps < 10 || m.Kind == control.MessageReadmit) {
			reply := control.Message{Kind: control.MessageReadmit, Cluster: m.Cluster, From: h.peer, Name: h.name}
			out.Messages = append(out.Messages, control.Envelope{To: m.From.RPC, Message: reply})
		}
	}
	if v := Run(o, nil).Violation; v == nil || v.Guarantee != "G15" {
		t.Errorf("an endless exchange gave %v, want a violation of G15", v)
	}
}
