package consumer

// Replay applies a record of the log. A nil value is a tombstone.
func (g *Group) Replay(k Key, value []byte) error {
	switch k.Kind {
	case kindGroup:
		if value == nil {
			*g = *New(g.ID)
			return nil
		}
		epoch, hash, err := decodeEpoch(value)
		if err != nil {
			return err
		}
		g.epoch = epoch
		g.hash = hash
		g.written = true
		return nil

	case kindTargetEpoch:
		if value == nil {
			g.targetEpoch = 0
			g.targetTime = 0
			return nil
		}
		epoch, time, err := decodeEpoch(value)
		if err != nil {
			return err
		}
		g.targetEpoch = epoch
		g.targetTime = time
		return nil

	case kindMember:
		decode := func(b []byte) (*Member, error) { return decodeMember(k.Name, b) }
		return replay(value, decode, func(m *Member, _ bool) { g.setMember(k.Name, m) })
	case kindTarget:
		return replay(value, decodeTarget, func(a Assignment, known bool) { g.setTarget(k.Name, a, known) })
	case kindCurrent:
		return replay(value, decodeCurrent, func(c *Current, _ bool) { g.setCurrent(k.Name, c) })
	case kindRegex:
		return replay(value, decodeResolved, func(r *Resolved, _ bool) { g.setResolved(k.Name, r) })
	}
	return nil // kindTopics: the record is not needed, because the metadata has the topics.
}

// replay decodes a value and calls set with it. For a tombstone it calls set with the zero value,
// and known is false.
func replay[T any](value []byte, decode func([]byte) (T, error), set func(v T, known bool)) error {
	var v T
	if value == nil {
		set(v, false)
		return nil
	}
	v, err := decode(value)
	if err == nil {
		set(v, true)
	}
	return err
}

// Loaded is called after the last record. The previous coordinator may have failed between two
// batches of one change. If records are missing, the next heartbeat begins a new epoch.
//
// Loaded returns tombstones for the records whose member or group the log does not have. Release e197422 leaves such
// records if the log rejects one batch and accepts the next.
func (g *Group) Loaded() (orphans []Record) {
	ch := &Change{}
	if len(g.members) > 0 && !g.written {
		g.needsEpoch = true
	}
	for _, id := range g.ids {
		if g.current[id] == nil {
			g.needsEpoch = true
		}
	}

	for _, id := range sortedKeys(g.current) {
		if g.members[id] == nil {
			ch.current(g, id, nil) // There is no member that could give the partitions up.
		}
	}
	for _, id := range sortedKeys(g.target) {
		if g.members[id] == nil {
			ch.target(g, id, nil, false)
		}
	}

	g.planned = plannedBytes(g.rows)
	if !g.Written() {
		g.Tombstones(ch)
	}
	return ch.Records
}
