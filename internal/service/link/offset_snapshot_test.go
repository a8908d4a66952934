package link

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestPositionsWaitForTheResultsBeforeThem(t *testing.T) {
	const waits = "waits"
	limits := Limits{TopicsEvery: time.Minute, Patience: time.Hour}
	img := imageOf(topicWith("t", mirrorIn(metadata.Copying)))
	for _, c := range []struct {
		name         string
		index        int32
		end, excused int64 // partition 1 ends at 20 here
		here         func(*report)
		waited       time.Duration
		want         string
	}{
		{"all is here", 1, 20, 0, nil, 0, ""},
		{"a record is missing", 1, 21, 0, nil, time.Minute, waits},
		{"a marker is missing", 1, 20, 0, func(r *report) { r.Stable = 19 }, 0, waits},
		{"a promotion has skipped offsets", 1, 20, 0, func(r *report) { r.Copied = 19 }, 0, waits},
		{"no leader here", 1, 20, 0, earlierRound, time.Minute, waits},
		{"no leader at the source", 1, unknownEnd, 0, nil, time.Minute, waits},
		{"too long", 1, 21, 0, nil, time.Hour, "too far behind"},
		{"still excused", 1, 30, 21, nil, 0, "too far behind"},
		{"no longer excused", 1, 30, 20, nil, 0, waits},
		{"failed", 1, 21, 0, func(r *report) { r.Failure = "f" }, 0, "had failed"},
		{"a long first copy", 1, 21, 0, func(r *report) { r.First = true }, time.Minute, "first copy"},
		{"a new partition", 2, 1, 0, nil, 0, waits},
		{"a new one without records", 2, 0, 0, nil, 0, ""},
		{"one that can't be created", 2, 1, 0, nil, time.Minute, "first copy"},
	} {
		tp := record.TopicPartition{Topic: "t", Partition: c.index}
		r := offsetSnapshot{ends: offsets{tp: c.end}, waited: c.waited}
		v := r.evaluate(img, reportsWith(c.here), offsets{tp: c.excused}, limits)
		got := v.skipped["t"]
		if v.awaited["t"] {
			got = waits
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) || len(v.exemptUntil) != len(v.skipped) {
			t.Errorf("%s: %+v, want %q", c.name, v, c.want)
		}
	}
}

func TestALaterReadingOnlyFillsInUnknownEnds(t *testing.T) {
	ends := offsets{{Topic: "known"}: 1, {Topic: "unknown"}: unknownEnd, {Topic: "gone"}: 1}
	ends.update(offsets{{Topic: "known"}: 5, {Topic: "unknown"}: 5, {Topic: "new"}: 5})
	if want := (offsets{{Topic: "known"}: 1, {Topic: "unknown"}: 5}); !maps.Equal(ends, want) {
		t.Errorf("%v, want %v", ends, want)
	}
}
