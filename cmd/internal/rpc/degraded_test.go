package rpc

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/control"
	"rollcall/tests/must"
)

func TestDegradedMessageIsDeliveredOnlyIfValid(t *testing.T) {
	k := key.Generate()
	server, addr, _ := serve(t, k)
	delivered := make(chan *degraded.Message, 8)
	server.DeliverDegraded = func(m *degraded.Message) error {
		delivered <- m
		return nil
	}
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	outsider := NewSender(identity(t, key.Generate(), "tofu", "cn002"), zerolog.Nop())
	defer outsider.Close()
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
	k := key.Generate()
	server, addr, _ := serve(t, k)
	want := TargetQuery{Group: 247, Slots: control.Of(7, control.Slots-1), Key: 1<<32 - 1, Hops: 2}
	server.Targets = func(_ context.Context, q TargetQuery) ([]control.Peer, error) {
		switch {
		case q == want:
			return []control.Peer{{Name: "cn007", RPC: "10.0.0.7:7746"}}, nil
		case q.Slots.Has(1):
			return []control.Peer{{Name: "cn007"}}, nil
		}
		return nil, errors.New("no route")
	}
	own := identity(t, k, "tofu", "cn002")
	sender := NewSender(own, zerolog.Nop())
	defer sender.Close()
	peers, err := sender.QueryTargets(t.Context(), addr, want)
	must.Do(t, err)
	if diff := cmp.Diff([]control.Peer{{Name: "cn007", RPC: "10.0.0.7:7746"}}, peers); diff != "" {
		t.Error(diff)
	}
	if _, err := sender.QueryTargets(t.Context(), addr, TargetQuery{Slots: control.Of(1)}); err == nil {
		t.Error("a peer without an address was accepted")
	}
	if _, err := sender.QueryTargets(t.Context(), addr, TargetQuery{}); err == nil || IsNotFound(err) || !strings.Contains(err.Error(), "no route") {
		t.Errorf("got %v, want the server's error", err)
	}
	later := query[none, none]{path: "/rpc/v1/later", responseMax: 1}
	if _, err := later.send(t.Context(), sender, addr, none{}); !IsNotFound(err) {
		t.Errorf("got %v for a path that the server lacks", err)
	}
	url := "https://" + addr + TargetsPath + "?group=65536&slots=[1]&key=1&hops=0"
	if answer, err := do(own.clientTLS(), http.MethodGet, url, nil); err != nil || answer.StatusCode != http.StatusBadRequest {
		t.Errorf("got %v, %v for a group that is out of range", answer, err)
	}
}
