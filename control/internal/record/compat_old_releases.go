package record

// Releases 0.1 and 0.2 reject a record with unknown fields, both in messages and on disk. They know neither
// generations nor anchors, and always recover by bootstrapping the next instance. A record that is meant for them must
// therefore be converted.

// WithoutIdentity returns the record without the fields that releases before 0.7 reject.
func (r *InstanceRecord) WithoutIdentity() InstanceRecord {
	older := *r
	older.Founders, older.Owner, older.ClosedAt = FounderList{}, Owner{}, 0
	return older
}

// InFirstForm returns the record in the form that releases 0.1 and 0.2 accept. It omits the generation, the
// anchor, and all votes for generations after the first.
func (r *InstanceRecord) InFirstForm() InstanceRecord {
	first := r.WithoutIdentity()
	first.Generation, first.Anchor, first.Settled, first.TriedGeneration = 0, nil, false, 0
	first.Votes, first.Reserved = nil, Lifetime{}
	for _, v := range r.Votes {
		if VotedFor(&v).Generation == 1 {
			v.Generation = 0
			first.Votes = append(first.Votes, v)
		}
	}
	return first
}

// LifetimeOfRoster returns the lifetime of a roster with the given instance and generation. A leader of those releases
// reports generation 0 even if it was elected in a later one, so the generation of r is assumed.
func LifetimeOfRoster(r *InstanceRecord, instance uint32, generation uint16) Lifetime {
	if generation == 0 && instance == r.Instance {
		generation = r.Generation
	}
	return NewLifetime(instance, generation)
}
