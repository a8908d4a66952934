package tier

import (
	"testing"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

func TestTheListOfACompactedLogIsReplacedAsAWhole(t *testing.T) {
	const start = 10
	for name, c := range map[string]struct {
		mode       objformat.Mode
		compaction bool
		holes      int64
		want       bool
	}{
		"never compacted":           {objformat.Copy, false, 0, false},
		"compacted":                 {objformat.Copy, true, 0, true},
		"compacted earlier":         {objformat.Copy, false, start + 1, true},
		"the holes have expired":    {objformat.Copy, false, start, false},
		"replicas rely on the list": {objformat.Tiered, true, start + 1, false},
	} {
		var cfg partition.TopicConfig
		cfg.Compaction.Enabled = c.compaction
		var st segment.State
		st.Start = start
		st.Holes = c.holes
		if got := replacedAsWhole(&objformat.List{Mode: c.mode}, &cfg, st); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestAnObjectOfACompactedLogStaysIfItEqualsTheLog(t *testing.T) {
	const from, sum, full = 50, 7, 400
	for name, c := range map[string]struct {
		bytes, localSum, listEnd int64
		want                     bool
	}{
		"changed":               {full, sum + 1, from, false},
		"small":                 {1, sum, from, true},
		"small, after a change": {full/4 - 1, sum, from - 1, false},
		"large, after a change": {full / 4, sum, from - 1, true},
	} {
		o := objformat.Object{From: from, Sum: sum, Bytes: c.bytes}
		if got := keepsObject(o, c.localSum, c.listEnd, full); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
