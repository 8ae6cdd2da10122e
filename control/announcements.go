package control

// announcements holds what operators have announced about nodes. The sets are replaced as a whole and never modified,
// so all nodes of a host share them.
type announcements struct {
	down        map[string]bool // nodes that are expected to be down
	maintenance map[string]bool // nodes that are under network maintenance

	maintenanceVersion uint64 // counts the replacements of maintenance
}

// Expect replaces the list of nodes that are expected to be down. Such a node leads only if no other node can.
func (h *Host) Expect(down []string) {
	h.cfg.preferences = newPreferences(h.cfg.Prefer, h.cfg.Avoid, down)
	h.visits.successors = nil // they depend on the preferences
	h.cfg.announced.down = nameSet(down)
	h.shareAnnouncements()
}

// ExpectOutage replaces the list of nodes that are under network maintenance. Such a node leaves and rejoins the view
// as usual, but nothing irreversible is done to it. The driver must call Step afterwards.
func (h *Host) ExpectOutage(nodes []string) {
	h.cfg.announced.maintenance = nameSet(nodes)
	h.cfg.announced.maintenanceVersion++
	h.shareAnnouncements()
}

// shareAnnouncements copies the host's announcements to its nodes.
func (h *Host) shareAnnouncements() {
	for _, n := range h.nodes {
		if n != nil {
			n.cfg.preferences, n.cfg.announced = h.cfg.preferences, h.cfg.announced
		}
	}
}

func nameSet(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
