package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// TestResolverOutlastsDeadNameServer calls the resolver with a deadline of one second, as an RPC does, while the name
// servers change their speed and their answers.
func TestResolverOutlastsDeadNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deadServer = 5 * time.Second
		notFound := &net.DNSError{IsNotFound: true}
		var r Resolver
		for _, step := range []struct {
			name   string
			delay  time.Duration
			answer string
			err    error
			want   string // empty: an error
		}{
			{"the first call gives up", deadServer, "10.0.0.1", nil, ""},
			{"the next call gets the late answer", deadServer, "10.0.0.2", nil, "10.0.0.1"},
			{"a changed address arrives one call later", deadServer, "10.0.0.2", nil, "10.0.0.2"},
			{"a fast answer counts immediately", 0, "10.0.0.3", nil, "10.0.0.3"},
			{"the last answer outlives the name servers", 0, "", errors.New("refused"), "10.0.0.3"},
			{"a name that was deleted is an error", 0, "", notFound, ""},
			{"a name that was deleted is forgotten", deadServer, "", notFound, ""},
		} {
			r.Source = func(ctx context.Context, _ string) ([]netip.Addr, error) {
				time.Sleep(step.delay)
				if err := errors.Join(step.err, ctx.Err()); err != nil {
					return nil, err
				}
				return []netip.Addr{netip.MustParseAddr(step.answer)}, nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			got, err := r.Lookup(ctx, "cn001")
			cancel()
			if (err != nil) != (step.want == "") || err == nil && got[0].String() != step.want {
				t.Errorf("%s: got %v, %v; want %q", step.name, got, err, step.want)
			}
			time.Sleep(2 * deadServer)
			synctest.Wait() // Order the lookup's end before the next change of Source.
		}
	})
}

// TestResolverBoundsLookups checks that callers share the lookup of a name, and that silent name servers cannot pile up
// lookups without limit.
func TestResolverBoundsLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started := make(chan string, 4*maxLookups)
		r := Resolver{Source: func(ctx context.Context, host string) ([]netip.Addr, error) {
			started <- host
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for i := range 4 * maxLookups {
			if _, err := r.Lookup(ctx, fmt.Sprint("cn", i/2)); err == nil {
				t.Fatal("a name was resolved without an answer")
			}
		}
		synctest.Wait()
		if len(started) != maxLookups {
			t.Errorf("%d lookups were started, want %d", len(started), maxLookups)
		}
		time.Sleep(2 * LookupTimeout)
	})
}
