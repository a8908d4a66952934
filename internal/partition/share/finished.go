package share

import "math"

// Finished holds the offset ranges above a group's start offset that are done, encoded as the marks
// of an operation. It is empty if there are none. A cluster link copies it because the start offset
// is not enough: one job that is due next month holds the start offset back while weeks of later
// jobs finish.
type Finished []byte

// Finished returns a group's finished ranges. They exclude dead records, which may not be in the
// dead-letter topic yet.
func (s *State) Finished(id string) Finished {
	var marks []Mark
	if g := s.groups[id]; g != nil {
		for r := range g.states.all() {
			if r.v.Status == Done {
				marks = append(marks, Mark{r.first, r.end, r.v})
			}
		}
	}
	return EncodeFinished(marks)
}

// CountFinished returns how many offsets a group will not be delivered again, including those below its start offset.
func (s *State) CountFinished(id string) int64 {
	p, err := s.Progress(id, 0, math.MaxInt64)
	if err != nil {
		return 0
	}
	return math.MaxInt64 - p.Lag
}

// EncodeFinished encodes the first maxRanges of some ascending marks.
func EncodeFinished(marks []Mark) Finished {
	if len(marks) == 0 {
		return nil
	}
	op := Op{Kind: Settle, Marks: marks[:min(len(marks), maxRanges)]}
	return op.Append(nil)
}

// Below returns the finished ranges below an offset. It returns none if f is malformed, which only
// causes redeliveries.
func (f Finished) Below(end int64) (marks []Mark) {
	ops, err := DecodeOps(f)
	if err != nil || len(ops) != 1 {
		return nil
	}
	for _, m := range ops[0].Marks {
		if m.Status == Done && m.First < end {
			marks = append(marks, Mark{m.First, min(m.End, end), RecordState{Status: Done}})
		}
	}
	return marks
}
