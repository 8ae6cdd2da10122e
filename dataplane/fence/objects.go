package fence

import (
	"github.com/cilium/ebpf"

	"rollcall/dataplane/kernel"
)

// objects holds the loaded programs and maps of a fence. In the basic fence, standIn and keys are nil.
type objects struct {
	owner                *ebpf.Collection
	fence, standIn       *ebpf.Program
	counts, frozen, keys *ebpf.Map
}

// loadObjects loads a fence that uses the given maps instead of new ones. LoadAndAssign would reject the basic
// fence for the objects that it lacks.
func loadObjects(spec *ebpf.CollectionSpec, reused map[string]*ebpf.Map) (*objects, error) {
	coll, err := ebpf.NewCollectionWithOptions(spec, ebpf.CollectionOptions{MapReplacements: reused})
	if err != nil {
		return nil, err
	}
	return &objects{
		owner: coll,
		fence: coll.Programs[progFence], standIn: coll.Programs[progStandIn],
		counts: coll.Maps[mapFenced], frozen: coll.Maps[mapFrozen], keys: coll.Maps[kernel.MapKey],
	}, nil
}

func (o *objects) close() { o.owner.Close() }
