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
	within := func(limits map[string]ProtocolSize) func(*Tree) []Finding {
		return func(tree *Tree) []Finding { return CheckProtocolSize(tree, limits) }
	}
	for dir, part := range map[string]string{"control": core, "control/virtual": "VMs", "control/internal/placement": "VMs"} {
		expect(t, within(map[string]ProtocolSize{part: {2, 1}}), dir+"/x.go", text)
		for _, limit := range []ProtocolSize{{1, 1}, {2, 0}} {
			limits := map[string]ProtocolSize{core: {9, 9}, "VMs": {9, 9}}
			limits[part] = limit
			expect(t, within(limits), dir+"/x.go", text, "the code for "+part+" has")
			expect(t, within(limits), dir+"/x_test.go", text)
		}
	}
}
