package rpc

import (
	"context"
	"errors"
	"net/http"
	"reflect"
	"strconv"

	"rollcall/control"
)

// versionHeader is the response header in which a daemon announces its protocol version.
const versionHeader = "Rollcall-Protocol"

// withVersionHeader adds versionHeader to every response.
func withVersionHeader(h http.Handler) http.Handler {
	version := strconv.Itoa(int(control.ProtocolVersion))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(versionHeader, version)
		h.ServeHTTP(w, r)
	})
}

// possibleVersions returns the versions that the sender of a response may have, the highest first.
func possibleVersions(response *http.Response) []control.Version {
	if v, err := strconv.ParseUint(response.Header.Get(versionHeader), 10, 8); err == nil {
		return []control.Version{control.Version(v)}
	}
	return unannouncedVersions
}

// call sends one message. If a peer with an older version rejects the message as malformed, call converts the message
// to that version and sends it again. The sender remembers no versions, so an upgrade or a downgrade of the peer takes
// effect with the next message. Only the few messages that use a newer feature cost a second request.
func (s *Sender) call(ctx context.Context, to string, p *payload) error {
	err := s.post(ctx, to, p)
	for _, v := range versionsOfRejecter(err) {
		if !p.message.IsKnownIn(v) {
			return nil
		}
		older := p.message.ForVersion(v)
		if reflect.DeepEqual(&older, &p.message) {
			continue
		}
		p = s.payloads.of(&older)
		if err = s.post(ctx, to, p); versionsOfRejecter(err) == nil {
			break
		}
	}
	return err
}

// versionsOfRejecter returns the possible versions of a peer that rejected a message as malformed. It returns nil for
// any other result.
func versionsOfRejecter(err error) []control.Version {
	if rejected := (*rejectedError)(nil); errors.As(err, &rejected) && rejected.status == http.StatusBadRequest {
		return rejected.versions
	}
	return nil
}
