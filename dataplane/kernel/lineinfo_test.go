package kernel

import (
	"slices"
	"testing"

	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"

	"rollcall/tests/must"
)

func TestWithoutLineInfoRemovesOnlySourceLines(t *testing.T) {
	full, err := ReadObject(object)
	must.Do(t, err)
	stripped, err := ReadObject(withoutLineInfo(object))
	must.Do(t, err)
	hasLine := func(ins asm.Instruction) bool { _, ok := ins.Source().(*btf.Line); return ok }
	same := func(a, b asm.Instruction) bool {
		sameFunction := (btf.FuncMetadata(&a) == nil) == (btf.FuncMetadata(&b) == nil)
		a.Metadata, b.Metadata = asm.Metadata{}, asm.Metadata{}
		return a == b && sameFunction
	}
	for name, p := range full.Programs {
		before, after := p.Instructions, stripped.Programs[name].Instructions
		if !slices.ContainsFunc(before, hasLine) || slices.ContainsFunc(after, hasLine) {
			t.Errorf("%s must have source lines in the embedded object, and only there", name)
		}
		if !slices.EqualFunc(before, after, same) {
			t.Errorf("the instructions or functions of %s have changed", name)
		}
	}
	if layoutOf(full) != layoutOf(stripped) {
		t.Error("the layout of the maps has changed")
	}
}
