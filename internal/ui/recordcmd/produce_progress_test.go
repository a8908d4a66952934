package recordcmd

import (
	"strings"
	"testing"
)

func TestProgressCountsWhatIsWrittenWithoutAGap(t *testing.T) {
	var p progress
	for _, n := range []int{0, 2, 1, 4, 5} {
		p.written(n)
	}
	if got := p.howFar(); !strings.Contains(got, "the first 3 records") || !strings.Contains(got, "--skip 3") || !strings.Contains(got, "2 are written too") {
		t.Error(got)
	}
	var gap progress // the number of acknowledged records is no value for --skip
	gap.written(1)
	if got := gap.howFar(); !strings.Contains(got, "without --skip") || !strings.Contains(got, "1 are written") {
		t.Errorf("without the first record: %q", got)
	}
	if got := (&progress{}).howFar(); got != "" {
		t.Error(got)
	}
}

// A record without an answer may be written, so the next attempt may double it.
func TestProgressNamesRecordsThatMayBeWritten(t *testing.T) {
	for acknowledged := range 4 {
		var p progress
		for n := range 3 {
			if p.sending(); n < acknowledged {
				p.written(n)
			}
		}
		if got := p.howFar(); strings.Contains(got, "may be duplicated") != (acknowledged < 3) {
			t.Errorf("%d of 3 are acknowledged: %q", acknowledged, got)
		}
	}
}
