package share

import "slices"

// Dead returns an operation that marks a group's oldest dead (rejected or exhausted) records, up to
// most of them. Dead records survive a reset and the deletion of the group. Once they are in the
// dead-letter topic, the caller commits the operation with the status Done.
func (s *State) Dead(id string, most int64) Op {
	op := Op{Kind: Settle, Group: id, Marks: deadMarks(s.orphanedDead[id], most)}
	if g := s.groups[id]; g != nil && len(op.Marks) == 0 {
		op.Stamp, op.Marks = g.begun, deadMarks(g.dead, most)
	}
	return op
}

// deadMarks returns the first of the dead records, no more than most.
func deadMarks(dead ranges[RecordState], most int64) (marks []Mark) {
	for r := range dead.all() {
		n := min(r.end-r.first, most)
		if n <= 0 {
			break
		}
		marks = append(marks, Mark{r.first, r.first + n, r.v})
		most -= n
	}
	return marks
}

// Waiting returns the sorted ids of the groups with dead records, and the number of these records.
func (s *State) Waiting() (groups []string, records int64) {
	add := func(id string, dead ranges[RecordState]) {
		for r := range dead.all() {
			records += r.end - r.first
		}
		if dead.runs > 0 {
			groups = append(groups, id)
		}
	}
	for id, g := range s.groups {
		add(id, g.dead)
	}
	for id, states := range s.orphanedDead {
		add(id, states)
	}
	slices.Sort(groups)
	return slices.Compact(groups), records
}

// updateOrphanedDead adds the dead records among marks to State.orphanedDead, and removes the other
// marked records from it.
func (s *State) updateOrphanedDead(id string, marks []Mark) {
	states := s.orphanedDead[id]
	if states.runs > 0 {
		s.bytes -= groupSize(id, states)
		delete(s.orphanedDead, id)
	}
	for _, m := range marks {
		if !m.Status.Dead() {
			m.RecordState = RecordState{}
		}
		states.set(m.First, m.End, m.RecordState)
	}
	if states.runs == 0 {
		return
	}
	if s.orphanedDead == nil {
		s.orphanedDead = map[string]ranges[RecordState]{}
	}
	s.orphanedDead[id] = states
	s.bytes += groupSize(id, states)
}
