package rpc

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/control"
	"rollcall/tests/must"
)

// serveWithoutLeavers starts a daemon that rejects messages about leavers, and announces the given version unless it is
// empty. It returns the daemon's address and the bodies of all requests.
func serveWithoutLeavers(t *testing.T, k key.Key, version string) (string, <-chan []byte) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	requests := make(chan []byte, 8)
	s := &http.Server{TLSConfig: identity(t, k, "tofu", "cn001").serverTLS(), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		requests <- body
		if version != "" {
			w.Header().Set(versionHeader, version)
		}
		if err != nil || bytes.Contains(body, []byte(`"left"`)) {
			http.Error(w, `not a message: json: unknown field "left"`, http.StatusBadRequest)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})}
	served := make(chan error)
	go func() { served <- s.ServeTLS(l, "", "") }()
	t.Cleanup(func() { s.Close(); <-served })
	return l.Addr().String(), requests
}

func TestRejectedMessageIsConvertedToThePeersVersion(t *testing.T) {
	for name, c := range map[string]struct {
		version  string
		kind     control.MessageKind
		requests int
		fails    bool
	}{
		"a release gets the message without the new field": {"", control.MessageContent, 2, false},
		"so does a daemon that announces an older version": {"4", control.MessageContent, 2, false},
		"a new kind is dropped without an error":           {"", control.MessageLeft, 1, false},
		"a rejection by the same version is an error":      {ownVersion, control.MessageContent, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			k := key.Generate()
			address, requests := serveWithoutLeavers(t, k, c.version)
			sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
			defer sender.Close()
			m := hello("cn002")
			m.Kind, m.Left = c.kind, []control.Leaver{{Group: 1, Slot: 2, Incarnation: 3}}
			if err := sender.call(t.Context(), address, &payload{message: m}); (err != nil) != c.fails || len(requests) != c.requests {
				t.Errorf("%d requests, error %v; want %d requests, and an error: %v", len(requests), err, c.requests, c.fails)
			}
		})
	}
}

// TestOlderPeerRejectsOnlyTheFirstMessage checks that an upgrade does not double the requests.
func TestOlderPeerRejectsOnlyTheFirstMessage(t *testing.T) {
	k := key.Generate()
	address, requests := serveWithoutLeavers(t, k, "4")
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	m := hello("cn002")
	m.Kind, m.Left = control.MessageContent, []control.Leaver{{Group: 1, Slot: 2, Incarnation: 3}}
	for range 3 {
		must.Do(t, sender.call(t.Context(), address, &payload{message: m}))
	}
	if len(requests) != 4 {
		t.Errorf("three messages took %d requests, want 4", len(requests))
	}
	if _, isOlder := sender.older.versionOf(address, time.Now().Add(olderPeerFor)); isOlder {
		t.Error("the sender never tries the newer version again")
	}
	sender.older.note(address, control.ProtocolVersion, time.Now())
	if _, isOlder := sender.older.versionOf(address, time.Now()); isOlder {
		t.Error("the sender ignores that the peer was upgraded")
	}
}

func TestServerAnnouncesItsVersion(t *testing.T) {
	k := key.Generate()
	_, address, _ := serve(t, k)
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	defer sender.Close()
	m := hello("cn002")
	m.Kind = "from a later version"
	err := sender.post(t.Context(), address, &payload{message: m})
	if got := versionsOfRejecter(err); len(got) != 1 || got[0] != control.ProtocolVersion {
		t.Errorf("the rejection %v announces the versions %v, want %d", err, got, control.ProtocolVersion)
	}
}

func TestCloseDeliversAFarewell(t *testing.T) {
	k := key.Generate()
	_, address, taken := serve(t, k)
	sender := NewSender(identity(t, k, "tofu", "cn002"), zerolog.Nop())
	m := hello("cn002")
	m.Kind = control.MessageLeft
	sender.Send(control.Envelope{To: address, Message: m})
	queued := time.Now()
	sender.Close()
	if len(taken) == 0 && time.Since(queued) < farewellTime/2 { // A busy host may need longer than farewellTime.
		t.Error("Close dropped the message without waiting for it")
	}
}
