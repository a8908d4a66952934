package share

// Finished has the ranges of offsets that a group has done beyond its start, encoded as the marks of
// an operation. It is empty if there are none. A link copies it, because one job for next month keeps
// the start from saying anything about weeks of work.
type Finished []byte

// Finished returns those of a group. It has no dead records, whose letters may not be written yet.
func (s *State) Finished(id string) Finished {
	var marks []Mark
	if g := s.groups[id]; g != nil {
		for r := range g.fates.all() {
			if r.v.Status == Done {
				marks = append(marks, Mark{r.first, r.end, r.v})
			}
		}
	}
	return EncodeFinished(marks)
}

// EncodeFinished encodes the first maxRanges of some ascending marks.
func EncodeFinished(marks []Mark) Finished {
	if len(marks) == 0 {
		return nil
	}
	op := Op{Kind: Settle, Marks: marks[:min(len(marks), maxRanges)]}
	return op.Append(nil)
}

// Below returns the ranges up to an offset. It returns none if f is malformed, which only repeats jobs.
func (f Finished) Below(end int64) (marks []Mark) {
	ops, err := DecodeOps(f)
	if err != nil || len(ops) != 1 {
		return nil
	}
	for _, m := range ops[0].Marks {
		if m.Status == Done && m.First < end {
			marks = append(marks, Mark{m.First, min(m.End, end), Fate{Status: Done}})
		}
	}
	return marks
}
