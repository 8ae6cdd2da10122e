package record

// The first releases refuse a record that has other fields than theirs, in messages and on disk. They found the next
// instance, and know nothing of generations and anchors. So who has to tell them something tells it in their form.

// InFirstForm is the record without what the first releases do not know.
func (r *InstanceRecord) InFirstForm() InstanceRecord {
	first := *r
	first.Generation, first.Anchor, first.Settled, first.TriedGeneration = 0, nil, false, 0
	first.Votes = nil
	for _, v := range r.Votes {
		if VotedFor(&v).Generation == 1 {
			v.Generation = 0
			first.Votes = append(first.Votes, v)
		}
	}
	return first
}
