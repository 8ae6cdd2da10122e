package rpc

import (
	"context"
	"errors"
	"net/http"
)

// retryInOldFormat handles the error with which a peer rejected p. Releases 79ca8ad and a77cee4 reject founder messages
// that contain fields added since, so the message is sent again without them if it can be expressed that way. Otherwise
// retryInOldFormat returns err.
func (s *Sender) retryInOldFormat(ctx context.Context, to string, p *payload, err error) error {
	if rejected := (*rejectedError)(nil); errors.As(err, &rejected) && rejected.status == http.StatusBadRequest {
		if old, ok := p.message.InFirstForm(); ok {
			return s.post(ctx, to, &payload{message: old})
		}
	}
	return err
}
