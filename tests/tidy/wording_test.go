package tidy

import "testing"

func TestWordingRuleChecksComments(t *testing.T) {
	rule := func(tree *Tree) []Finding { return CheckWording(tree, nil) }
	for _, c := range []struct {
		code string
		want []string
	}{
		{"// It starts anew.", []string{`x.go:2: avoid "anew": use "again"`}},
		{"// Whoever leads can not vote.", []string{`"Whoever"`, `"can not"`}},
		{"// A.\n// It waited in\n// vain.", []string{`x.go:3: avoid "in vain"`}},
		{"// It is in\nvar x int // vain", nil},
		{"// The command recommends a farewell, and cannot hang indefinitely.", nil},
		{"// The key \"anew\" and the flag `--amiss` are released.", nil},
		{"// Anew is a released name.\nconst Anew = 1", nil},
		{"// It is the sum of Late.\nconst Late = 1", nil},
		{"// anew is a private name.\nconst anew = 1", []string{`"anew"`}},
		{`const s = "anew"`, nil},
	} {
		expect(t, rule, "view/x.go", "package x\n"+c.code+"\n", c.want...)
	}
	expect(t, rule, "bpf/x.h", "int anew;\n/* Programs hang\n * in here. */\n", `x.h:2: avoid "hang in"`)
}

func TestWordingRuleChecksMarkdown(t *testing.T) {
	const page = "The field `anew` is set.\n\n```\nwhoever\n```\n\nSee how it fares, and what failed of\nlate.\n"
	compare(t, page, CheckWording(&Tree{}, map[string]string{"docs/x.md": page}), []string{
		`docs/x.md:7: avoid "fares"`, `docs/x.md:7: avoid "of late"`,
	})
}
