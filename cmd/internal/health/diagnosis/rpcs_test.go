package diagnosis

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/rpc/rpctest"
	"rollcall/control/rules"
	"rollcall/tests/must"
)

func TestDegradedMessageIsDeliveredOnlyIfValid(t *testing.T) {
	delivered := make(chan *degraded.Message, 8)
	deliver := func(m *degraded.Message) error {
		delivered <- m
		return nil
	}
	sender, addr := connect(t, routes(deliver, nil)...)
	outsider, _ := connect(t)
	valid := (&degraded.Message{Kind: "report", From: "cn002"}).Encode()
	for name, err := range map[string]error{
		"another key": outsider.PostDegraded(t.Context(), addr, valid),
		"not JSON":    sender.PostDegraded(t.Context(), addr, []byte("{")),
		"too long":    sender.PostDegraded(t.Context(), addr, append(bytes.Repeat([]byte(" "), degraded.MessageMax), valid...)),
	} {
		if err == nil || len(delivered) > 0 {
			t.Errorf("%s: got %v and %d deliveries, want an error and none", name, err, len(delivered))
		}
	}
	must.Do(t, sender.PostDegraded(t.Context(), addr, valid))
	if m := <-delivered; m.From != "cn002" {
		t.Errorf("got %+v", m)
	}
}

func TestTargetsQuery(t *testing.T) {
	want := TargetQuery{Group: 247, Slots: rules.Of(7, rules.Slots-1), Key: 1<<32 - 1, Hops: 2}
	targets := func(_ context.Context, q TargetQuery) ([]rules.Peer, error) {
		switch {
		case q == want:
			return []rules.Peer{{Name: "cn007", RPC: "10.0.0.7:7746"}}, nil
		case q.Slots.Has(1):
			return []rules.Peer{{Name: "cn007"}}, nil
		}
		return nil, errors.New("no route")
	}
	sender, addr := connect(t, routes(nil, targets)...)
	peers, err := sender.QueryTargets(t.Context(), addr, want)
	must.Do(t, err)
	if diff := cmp.Diff([]rules.Peer{{Name: "cn007", RPC: "10.0.0.7:7746"}}, peers); diff != "" {
		t.Error(diff)
	}
	if _, err := sender.QueryTargets(t.Context(), addr, TargetQuery{Slots: rules.Of(1)}); err == nil {
		t.Error("a peer without an address was accepted")
	}
	_, err = sender.QueryTargets(t.Context(), addr, TargetQuery{})
	if err == nil || !strings.Contains(err.Error(), "no route") {
		t.Errorf("got %v, want the server's error", err)
	}
	outOfRange := rpc.Query[rpc.None, rpc.None]{Path: targetsPath + "?group=65536&slots=[1]&key=1&hops=0", ResponseMax: 1}
	_, err = outOfRange.Send(t.Context(), sender.Sender, addr, rpc.None{})
	if err == nil || !strings.Contains(err.Error(), "400 Bad Request") {
		t.Errorf("got %v for a group that is out of range", err)
	}
	sender, addr = connect(t)
	if _, err := sender.QueryTargets(t.Context(), addr, want); err == nil {
		t.Errorf("got %v for a path that the server lacks", err)
	}
}

// The previous release parses these requests, so their form must not change.
func TestRPCsKeepTheirWireFormat(t *testing.T) {
	sender, addr := connect(t, rpctest.Echo)
	_, err := sender.QueryTargets(t.Context(), addr, TargetQuery{1, rules.Of(3), 2, 3})
	rpctest.ExpectRequest(t, "GET /rpc/v1/targets?group=1&hops=3&key=2&slots=%5B8%2C0%2C0%2C0%5D", err)
	rpctest.ExpectRequest(t, "POST /rpc/v1/degraded {}", sender.PostDegraded(t.Context(), addr, []byte("{}")))
}

func connect(t *testing.T, routes ...rpc.Route) (Client, string) {
	t.Helper()
	sender, addr := rpctest.Serve(t, routes...)
	return Client{sender}, addr
}
