package client

import (
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestPipeKeepsBytesThatWereUnreadAtDeadline stands for a host that has not run the reader in time.
func TestPipeKeepsBytesThatWereUnreadAtDeadline(t *testing.T) {
	p, err := openPipe()
	must.Do(t, err)
	must.Do(t, p.reader.SetReadDeadline(time.Now()))
	p.reading.Wait()
	_, err = p.writer.WriteString("answer")
	must.Do(t, err)
	if got, err := p.finish(time.Now()); got != "answer" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
