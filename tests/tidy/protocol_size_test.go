package tidy

import "testing"

func TestProtocolSize(t *testing.T) { expectNone(t, CheckProtocolSize(tree(t), MaxProtocolSize)) }

func TestProtocolSizeRule(t *testing.T) {
	const text = `package x

// wait is long, if that matters.
const wait = time.Second

func f(a, b bool) {
	if a && b { // in this case
	}
}
`
	within := func(limit ProtocolSize) func(*Tree) []Finding {
		return func(tree *Tree) []Finding { return CheckProtocolSize(tree, limit) }
	}
	expect(t, within(ProtocolSize{2, 1}), "control/x.go", text)
	for _, limit := range []ProtocolSize{{1, 1}, {2, 0}} {
		expect(t, within(limit), "control/x.go", text, "delete or simplify")
		expect(t, within(limit), "control/x_test.go", text)
		expect(t, within(limit), "control/virtual/x.go", text)
	}
}
