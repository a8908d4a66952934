package link

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
)

func TestWhenAPartitionMustFollowTheMetadata(t *testing.T) {
	for _, c := range []struct {
		name  string
		state partition.MirrorState
		stage metadata.MirrorStage // of round 1
		fits  bool
	}{
		{"a new mirror", partition.MirrorState{}, metadata.Copying, false},
		{"promoted before it began", partition.MirrorState{}, metadata.Promoting, false},
		{"added after the promotion", partition.MirrorState{}, metadata.Promoted, true},
		{"copying", partition.MirrorState{Round: 1, Active: true}, metadata.Copying, true},
		{"draining", partition.MirrorState{Round: 1, Active: true}, metadata.Draining, true},
		{"to be promoted", partition.MirrorState{Round: 1, Active: true}, metadata.Promoting, false},
		{"old metadata restart no mirror", partition.MirrorState{Round: 1}, metadata.Copying, true},
		{"old metadata end no later round", partition.MirrorState{Round: 2, Active: true}, metadata.Promoted, true},
	} {
		if got := fitsMetadata(&partition.Position{MirrorState: c.state}, mirrorIn(c.stage)); got != c.fits {
			t.Errorf("%s: %t, want %t", c.name, got, c.fits)
		}
	}
}

func TestAMirrorWithRecordsOfItsOwnBeginsAsFailed(t *testing.T) {
	for _, c := range []struct {
		name   string
		at     partition.Position
		ends   []int64
		failed bool
	}{
		{"a new mirror", partition.Position{}, nil, false},
		{"adopted", partition.Position{End: 20}, []int64{10, 20}, false},
		{"written during the adoption", partition.Position{End: 21}, []int64{10, 20}, true},
		{"an open transaction", partition.Position{End: 20, Open: []partition.ProducerState{{}}}, []int64{10, 20}, true},
	} {
		got := firstState(&c.at, &metadata.Mirror{Round: 2, Ends: c.ends}, 1, 1000)
		if (got.Failure != "") != c.failed || !got.Active || got.Round != 2 {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

func TestOffsetsThatTheSourceDeletedCountAsMissedOnce(t *testing.T) {
	for _, c := range []struct {
		name   string
		state  partition.MirrorState
		end    int64
		missed int64
	}{
		{"before the first fetch", partition.MirrorState{SourceEnd: -1}, 0, 0},
		{"after the first fetch", partition.MirrorState{SourceEnd: 0}, 0, 50},
		{"behind some records", partition.MirrorState{SourceEnd: -1}, 20, 30},
		{"for the second time", partition.MirrorState{Missed: 20, MissedTo: 40}, 20, 30},
	} {
		got := skippedState(&partition.Position{MirrorState: c.state, End: c.end}, 50)
		if got.Missed != c.missed || got.MissedTo != 50 {
			t.Errorf("%s: %+v, want %d missed", c.name, got, c.missed)
		}
	}
}
