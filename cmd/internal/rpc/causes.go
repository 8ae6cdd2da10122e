package rpc

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"
)

// Cause is what the error of an RPC proves about the reason for the failure. Its values are sent in
// unreachedCauseHeader and must not change.
type Cause string

// These are the causes of a failed RPC.
const (
	// CauseUnknown means that the error fits packet loss as well as other faults, as a timeout does.
	CauseUnknown Cause = ""
	// CauseRefused means that the connection was refused. Packet loss cannot cause that.
	CauseRefused Cause = "refused"
	// CauseStated means that the error states the fault, for example a rejected key or a name that does not exist.
	CauseStated Cause = "stated"
)

// causeOf classifies the error of an RPC.
func causeOf(err error) Cause {
	var (
		rejected *rejectedError
		verify   *tls.CertificateVerificationError
		lookup   *net.DNSError
	)
	switch alert := remoteAlert(err); {
	case errors.Is(err, syscall.ECONNREFUSED):
		return CauseRefused
	case errors.As(err, &rejected), errors.As(err, &verify), errors.As(err, &lookup) && lookup.IsNotFound,
		alert != "" && alert != alertCorrupted.Error():
		return CauseStated
	}
	return CauseUnknown
}

// Describe returns the error, followed by every fault that fits it and by the next step for the operator. The argument
// peer is the name or address of the host at the other end of the connection.
func (f *Failing) Describe(peer string) string {
	switch f.Cause {
	case CauseStated:
		return f.Why
	case CauseRefused:
		return f.Why + "; either no daemon listens at that address, or a firewall rejects the connection"
	}
	return fmt.Sprintf("%s; possible causes are packet loss at either end, a firewall, a wrong address and an unresponsive daemon; "+
		"run `rollcall ping %s` to measure the loss", f.Why, peer)
}
