package link

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
)

// cursorAt10 returns the cursor of a mirror with the offsets 0 to 9, of which the last have epoch 3.
func cursorAt10() *cursor {
	return &cursor{
		assigned: assigned{&mirror{meta: mirrorIn(metadata.Copying)}, leader{epoch: 4}},
		at:       partition.Position{MirrorState: partition.MirrorState{Epoch: 3, EpochBefore: 2, EpochStart: 5}, End: 10},
		resumed:  true,
	}
}

func TestAFetchLetsTheSourceJudgeTheMirrorsLastEpoch(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*cursor)
		want   fetchPoint
	}{
		{"at the end", func(*cursor) {}, fetchPoint{10, 3, 4}},
		{"on a new connection", func(c *cursor) { c.resumed = false }, fetchPoint{9, 3, 4}},
		{"an epoch without records", func(c *cursor) { c.at.EpochStart = 10 }, fetchPoint{10, 2, 4}},
		{"a deposed leader", func(c *cursor) { c.from.epoch = 1 }, fetchPoint{10, 3, 3}},
		{"a leader without an epoch", func(c *cursor) { c.from.epoch = -1 }, fetchPoint{10, 3, -1}},
		{"the source starts later", func(c *cursor) { c.start = 15 }, fetchPoint{15, -1, 4}},
	} {
		cur := cursorAt10()
		c.change(cur)
		var req kmsg.FetchRequest
		addPartition(&req, cur.key(), cur.point())
		p := req.Topics[0].Partitions[0]
		if got := (fetchPoint{p.FetchOffset, p.LastFetchedEpoch, p.CurrentLeaderEpoch}); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestOnlyADivergingEpochInAnAnswerStopsAMirror(t *testing.T) {
	for _, c := range []struct {
		name      string
		code      int16
		endOffset int64
		refusal   string
	}{
		{"a sound answer", 0, -1, ""},
		{"an error", kerr.NotLeaderForPartition.Code, -1, "the source answers NOT_LEADER"},
		{"a diverging epoch", 0, 8, "permanent: has truncated its log"},
		{"one that ends at 0", 0, 0, "permanent: has truncated its log"},
	} {
		cur := cursorAt10()
		cur.answer = &kmsg.FetchResponseTopicPartition{ErrorCode: c.code}
		cur.answer.DivergingEpoch.EndOffset = c.endOffset
		usable, err := cur.checkAnswer()
		checkError(t, c.name, err, c.refusal)
		if usable != (c.refusal == "") {
			t.Errorf("%s: usable is %t", c.name, usable)
		}
	}
}

func TestAMirrorBeyondTheEndOfItsSourceHasDiverged(t *testing.T) {
	for _, c := range []struct {
		name    string
		source  sourceRange
		refusal string
	}{
		{"the source ends earlier", sourceRange{end: 9, endKnown: true}, "permanent: it ends at offset 9"},
		{"its end is not known", sourceRange{missing: errNoLeader}, "no leader"},
		{"it has deleted the offset", sourceRange{start: 11, end: 20, endKnown: true}, ""},
		{"it has the offset by now", sourceRange{start: 10, end: 10, endKnown: true}, "does not know offset 10"},
	} {
		checkError(t, c.name, checkRange(&cursorAt10().at, 10, c.source), c.refusal)
	}
}
