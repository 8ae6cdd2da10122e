package rpc

import (
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"
)

// Advice names packet loss whenever the error fits it, and names a key only if the peer rejected the key.
func TestAdviceFollowsTheEvidence(t *testing.T) {
	dial := func(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	alert := func(err error) error { return &net.OpError{Op: "remote error", Err: err} }
	for name, c := range map[string]struct {
		err   error
		names string // the faults that the advice names
	}{
		"timeout":        {dial(os.ErrDeadlineExceeded), "packet loss, firewall"},
		"slow response":  {context.DeadlineExceeded, "packet loss, firewall"},
		"no route":       {dial(syscall.EHOSTUNREACH), "packet loss, firewall"},
		"slow lookup":    {&net.DNSError{Err: "timeout", IsTimeout: true}, "packet loss, firewall"},
		"corrupted data": {alert(alertCorrupted), "packet loss, firewall, corrupts"},
		"refused":        {dial(syscall.ECONNREFUSED), "firewall, no daemon listens"},
		"one rail down":  {errors.Join(dial(os.ErrDeadlineExceeded), dial(syscall.ECONNREFUSED)), "firewall, no daemon listens"},
		"unknown name":   {&net.DNSError{Err: "no such host", IsNotFound: true}, ""},
		"another key":    {alert(alertNoCommonKey), "key"},
		"rejected":       {&rejectedError{status: 409}, ""},
	} {
		err := &url.Error{Op: "Post", Err: c.err}
		why, _ := explain(err)
		f := Failing{Why: why.Error(), Cause: causeOf(err)}
		got := f.Describe("cn002")
		for _, fault := range []string{"packet loss", "firewall", "no daemon listens", "key", "corrupts"} {
			if strings.Contains(got, fault) != strings.Contains(c.names, fault) {
				t.Errorf("%s: the advice is %q, want it to name exactly %q", name, got, c.names)
			}
		}
		if strings.Contains(got, "packet loss") != strings.Contains(got, "`rollcall ping cn002`") {
			t.Errorf("%s: the advice %q must suggest a ping exactly if it names packet loss", name, got)
		}
	}
}
