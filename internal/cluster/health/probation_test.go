package health

import (
	"slices"
	"testing"
	"time"
)

func TestProbationDoublesWithEachRelapse(t *testing.T) {
	rs, now := records{}, time.Unix(0, 0)
	probation := func() (seconds int) {
		for found := []Finding{{Node: 1}}; len(rs.update(now, found, 1)) > 0; found = nil {
			now = now.Add(time.Second)
			seconds++
		}
		return seconds
	}
	for _, want := range []int{20, 40, 80, 160, 320, 640, 640} {
		if got := probation(); got != want {
			t.Fatalf("accused for %d s, want %d", got, want)
		}
	}
	now = now.Add(forgetAfter)
	if got := probation(); got != 20 {
		t.Fatalf("after a long time without a fault: accused for %d s", got)
	}
}

func TestAnotherNodesRelapseEndsOnlyALongProbation(t *testing.T) {
	began := time.Unix(0, 0)
	for after, want := range map[time.Duration]int32{19 * time.Second: 1, 20 * time.Second: 2} {
		rs := records{1: {finding: Finding{Node: 1}, faultAt: began, probation: longestProbation, suspected: true},
			2: {faultAt: began, probation: firstProbation}}
		if got := ids(rs.update(began.Add(after), []Finding{{Node: 2}}, 1)); !slices.Equal(got, []int32{want}) {
			t.Errorf("after %v: nodes %v are accused, want %d", after, got, want)
		}
	}
}

func TestLeadershipsReturnGradually(t *testing.T) {
	began, s := time.Unix(0, 0), &Status{}
	s.follow(&Status{Degraded: []Finding{{Node: 1}}}, 2, began)
	for after, want := range map[time.Duration]int{0: 0, returnTime / 2: 50, 2 * returnTime: 100} {
		if got, returning := s.Share(1, began.Add(after)); got != want || !returning {
			t.Errorf("after %v: %d %%, %v", after, got, returning)
		}
	}
}
