package numbered

import "testing"

// Each way to break a promise is found, and what keeps them all is accepted.
func TestTheLedgerFindsBrokenPromises(t *testing.T) {
	s := Stream{Writer: "w"}
	take := func(number int, offset int64) func(*Reading) {
		return func(r *Reading) { r.Take(s, number, offset) }
	}
	commit := func(r *Reading) { r.Commit(0, r.Next(0)) }
	resume := func(at int64) func(*Reading) { return func(r *Reading) { r.Resume(0, at) } }
	type does []func(*Reading)
	for name, tc := range map[string]struct {
		does  does
		sound bool
	}{
		"everything":                      {does{take(0, 0), take(1, 1), take(3, 5)}, true},
		"with the unsure one":             {does{take(0, 0), take(1, 1), take(2, 3), take(3, 5)}, true},
		"again what was not committed":    {does{take(0, 0), commit, take(1, 1), take(3, 5), resume(1), take(1, 1), take(2, 3), take(3, 5)}, true},
		"one is missing":                  {does{take(0, 0), take(3, 5)}, false},
		"the last is missing":             {does{take(0, 0), take(1, 1)}, false},
		"twice":                           {does{take(0, 0), take(1, 1), take(1, 2), take(3, 5)}, false},
		"out of order":                    {does{take(1, 0), take(0, 1), take(3, 5)}, false},
		"the reader goes back":            {does{take(0, 4), take(1, 1), take(3, 5)}, false},
		"an aborted one":                  {does{take(0, 0), take(1, 1), take(3, 5), take(4, 6)}, false},
		"one that was never written":      {does{take(0, 0), take(1, 1), take(3, 5), take(9, 9)}, false},
		"nothing has been read":           {nil, false},
		"the reader begins late":          {does{take(1, 1), take(3, 5)}, false},
		"again what was committed":        {does{take(0, 0), take(1, 1), commit, resume(1), take(1, 1), take(3, 5)}, false},
		"less the second time":            {does{take(0, 0), take(1, 1), take(3, 5), resume(1), take(3, 5)}, false},
		"from a later offset than before": {does{take(0, 0), commit, resume(2), take(3, 5)}, false},
	} {
		var l Ledger
		for _, f := range []Outcome{Acknowledged, Acknowledged, Unsure, Acknowledged, Aborted} {
			l.Settle(s, l.Next(s), f)
		}
		r := NewReading("reader", true)
		for _, do := range tc.does {
			do(r)
		}
		if broken := l.Violations(r, false); (len(broken) == 0) != tc.sound {
			t.Errorf("%s: %q", name, broken)
		}
	}
}

// A reader of a deleted topic need not reach the topic's end. The records that it has read must
// have no gaps.
func TestAReaderOfADeletedTopicMayEndEarly(t *testing.T) {
	var l Ledger
	s := Stream{Writer: "w"}
	for range 3 {
		l.Settle(s, l.Next(s), Acknowledged)
	}
	r := NewReading("reader", false)
	r.Take(s, 0, 0)
	if broken := l.Violations(r, true); len(broken) > 0 {
		t.Error(broken)
	}
	r.Take(s, 2, 2)
	if broken := l.Violations(r, true); len(broken) == 0 {
		t.Error("a gap is not found")
	}
}
