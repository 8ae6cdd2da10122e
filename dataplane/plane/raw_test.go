package plane

import (
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestRawRetriesAfterExpiredDeadline checks that a frame is sent even if the thread is descheduled between setting the
// deadline and writing.
func TestRawRetriesAfterExpiredDeadline(t *testing.T) {
	lo, err := FindLink("lo")
	must.Do(t, err)
	s, err := openRaw(lo, DefaultEtherType)
	must.Need(t, "needs a raw socket", err)
	defer s.close()
	must.Do(t, s.setTimeout(time.Nanosecond))
	time.Sleep(time.Millisecond)
	s.retryTimeout = time.Minute
	if err := s.write(make([]byte, 64), rawAddr([6]byte{})); err != nil {
		t.Errorf("write after the deadline: %v", err)
	}
}
