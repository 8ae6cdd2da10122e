package tidy

import (
	"strings"
	"testing"
)

func TestFieldNames(t *testing.T) {
	all := tree(t)
	expectNone(t, CheckFieldNames(all, exports(t, ProductImports(all)...)))
}

func TestFieldNamesRule(t *testing.T) {
	imports := exports(t, "encoding/json")
	rule := func(t *Tree) []Finding { return CheckFieldNames(t, imports) }
	const prelude = `package x; import "encoding/json"; var _ json.Number; type bare struct{ Bare int; hidden int }; `
	for code, fields := range map[string]string{
		`func f() { _ = bare{} }`:                           "",
		`func f() { json.Marshal(&bare{}) }`:                "Bare",
		`func f(d *json.Decoder) { d.Decode(new([]bare)) }`: "Bare",
		`func f() { save(bare{}) }; func save(v any) { put(v) }; func put(v any) { json.Marshal(v) }`: "Bare",
		`func f() { keep(bare{}) }; func keep(any) {}`:                                                "",
		`func f() { load[bare]() }; func load[T any]() { json.Unmarshal(nil, new(T)) }`:               "Bare",
		`var _ query[bare]; type query[T any] int; func (query[U]) f(u U) { json.Marshal(u) }`:        "Bare",
		`type t struct{ A map[string]*bare 'json:"a"' }`:                                              "Bare",
		`type t struct{ A bare 'json:"-"' }`:                                                          "",
		`type t struct{ A int 'json:",omitzero"'; B int }`:                                            "A B",
		`type t struct{ A int 'json:"a"'; bare }`:                                                     "Bare",
		`type t struct{ A int 'json:"a"'; N }; type N int`:                                            "N",
		`func f() { json.Marshal(bare{}) }; func (bare) MarshalText() ([]byte, error) { panic(0) }`:   "",
	} {
		var words []string
		for name := range strings.FieldsSeq(fields) {
			words = append(words, "field "+name+" ")
		}
		expect(t, rule, "cmd/x/x.go", prelude+strings.ReplaceAll(code, "'", "`"), words...)
	}
}
