package tidy

import "testing"

func TestLongConditions(t *testing.T) { expectNone(t, CheckLongConditions(tree(t), MaxLongConditions)) }

func TestLongConditionsRule(t *testing.T) {
	const text = "package x\n\nvar long = a && b || c && d\nvar short = a && b || c // && d\n"
	within := func(limit int) func(*Tree) []Finding {
		return func(tree *Tree) []Finding { return CheckLongConditions(tree, limit) }
	}
	expect(t, within(1), "control/x.go", text)
	expect(t, within(0), "control/x.go", text, "name a part")
	expect(t, within(0), "control/x_test.go", text)
}
