package world

// Class is one of the three classes of guarantees in docs/guarantees.md.
type Class string

// These are the classes.
const (
	// Always holds whatever happens. It also covers the simulators' own contracts and panics.
	Always Class = "always"
	// Recovery holds once enough hosts are up and connected, whatever happened before.
	Recovery Class = "recovery"
	// OneFault holds if each fault begins after the cluster has recovered from the previous one.
	OneFault Class = "one fault at a time"
)

// ClassOf returns the class of the guarantee that a checker names.
func ClassOf(guarantee string) Class {
	switch guarantee {
	case "liveness":
		return Recovery
	case "G5", "G6", "G7", "G11", "G12":
		return OneFault
	}
	return Always
}
