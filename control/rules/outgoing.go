package rules

// Outgoing is a request that the register at Place sends to the slots in To. Some of these slots can belong to the
// sending host: its own slot and, above level 0, the slot of the group that it leads. They must receive the request
// through Deliver before it is sent to the network. If FlagRelay is set, To contains the relay and Frame.To is the
// final receiver.
type Outgoing struct {
	Place Place
	To    Bitmap
	Frame Frame
}

// Reaches reports whether the request addresses the local register r at place p. Above level 0, a local register can
// still hold a slot that now belongs to another host, so Reaches checks its incarnation against members.
func (o *Outgoing) Reaches(p Place, r *Register, members *[Slots]Member) bool {
	return r.State != RegisterVacant && r.Instance == o.Frame.Instance && r.Group == o.Frame.Group && o.To.Has(r.Slot) &&
		(p == o.Place || members[r.Slot].Expected == r.Incarnation)
}

// Own splits the destinations of the request. It returns the local places that must receive it through Deliver, and the
// remaining slots, which receive it over the network. The tally t must be that of the request's level.
func (o *Outgoing) Own(registers *[Places]Register, t *Tally) (own []Place, others Bitmap) {
	others = o.To
	for p := LeaderAt(o.Place.Level()); p <= SeatAt(o.Place.Level()); p++ {
		if r := &registers[p]; others.Has(r.Slot) && o.Reaches(p, r, &t.Members) {
			own = append(own, p)
			others.Clear(r.Slot)
		}
	}
	return own, others
}
