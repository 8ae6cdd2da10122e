package outcomes

import "testing"

func TestPasses(t *testing.T) { t.Log("log of a passing test") }

func TestFails(t *testing.T) {
	t.Log("context of the failure")
	t.Fatal("got 1, want 2\nsecond line")
}

func TestSkips(t *testing.T) { t.Skip("needs a tool") }

func TestRetried(t *testing.T) {
	t.Attr("retried", "a stall of 12 ms")
	t.Attr("other", "ignored")
	t.Attr("retried", "a stall of 30 ms")
}

func TestInconclusive(t *testing.T) {
	t.Run("inner", func(t *testing.T) {
		t.Cleanup(func() { t.Log("a later message") })
		t.Attr("retried", "a stall")
		t.Attr("inconclusive", "all attempts stalled")
		t.Skip("a message")
	})
}

func TestSubtests(t *testing.T) {
	t.Run("passes", func(t *testing.T) { t.Parallel() })
	t.Run("skips", func(t *testing.T) { t.Skip() })
	t.Run("a/b", func(t *testing.T) { t.Fail() })
}

func TestFailsAfterSubtest(t *testing.T) {
	t.Run("inner", func(t *testing.T) {})
	t.Error("the parent failed")
}

func TestPanics(t *testing.T) { panic("boom") }
