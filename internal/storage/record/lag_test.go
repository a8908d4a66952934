package record

import "testing"

func TestLagCountsOnlyOffsetsThatCanBeRead(t *testing.T) {
	for _, c := range []struct{ committed, start, end, want int64 }{
		{4, 0, 10, 6}, {4, 7, 10, 3}, {4, 10, 10, 0}, {4, -1, 10, 6}, {12, 0, 10, 0},
		{-1, 0, 10, UnknownLag}, {-1, 10, 10, 0}, {4, 0, -1, UnknownLag},
	} {
		if got := Lag(c.committed, c.start, c.end); got != c.want {
			t.Errorf("%+v: the lag is %d", c, got)
		}
	}
}
