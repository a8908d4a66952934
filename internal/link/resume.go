package link

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/record"
)

// A source that is restored from a copy of its files uses its leader epochs again, so they do not
// show that it has other records than the mirror. But it can't keep a connection. So on each
// connection a mirror's first fetch begins with its last batch, which is compared.

// reconnected reports whether an answer came over a new connection to a request that relied on the
// old one.
func (f *fetcher) reconnected(due []*cursor) (void bool) {
	if f.dialed == f.source.dialed {
		return false
	}
	f.dialed = f.source.dialed
	for _, c := range due {
		void = void || c.resumed
	}
	for _, c := range f.cursors {
		c.resumed, c.end = false, -1
	}
	return void
}

// rereads reports whether the request begins with the mirror's last batch. If the source has
// deleted that, the mirror is about to delete all its records too.
func (c *cursor) rereads() bool { return !c.resumed && max(c.at.Start, c.start) < c.at.End }

// outside reports whether the answer says that the mirror may end outside of the source's log.
func (c *cursor) outside() bool {
	a := c.answer
	return a != nil && (a.ErrorCode == kerr.OffsetOutOfRange.Code ||
		a.ErrorCode == 0 && a.DivergingEpoch.EndOffset < 0 && c.rereads() && a.HighWatermark < c.at.End)
}

// resume takes the first batch off the answer, and reports whether it is the mirror's last. If not,
// the answer must be dropped.
func (c *cursor) resume() (bool, error) {
	theirs := c.answer.RecordBatches
	if len(theirs) == 0 && !c.crowded && c.answer.HighWatermark == c.at.End && c.p.Tier().Config().Compaction.Enabled {
		c.resumed = true // Compaction has removed the batch, and none follows it.
		return false, nil
	}
	a, err := record.Check(theirs)
	if len(theirs) == 0 || errors.Is(err, record.ErrTruncated) {
		return false, nil // Other partitions have filled the answer.
	} else if err != nil {
		return false, fmt.Errorf("the source sends a damaged batch at offset %d: %w", c.at.End-1, err)
	}
	var b record.Header
	ours, err := c.p.Fetch(partition.FetchRequest{Offset: c.at.End - 1, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
	if err == nil && len(ours.Records) > 0 {
		b, err = record.Check(ours.Records)
	}
	if err != nil {
		return false, fmt.Errorf("reading the mirror's last batch: %w", err)
	}
	if a.Count == 0 || b.Count == 0 || max(a.BaseOffset, b.BaseOffset) >= c.at.End {
		c.resumed = true // Compaction has left only the epoch to go by.
		return false, nil
	}
	there, err1 := readSide(theirs[:a.Size()], nil, 0)
	here, err2 := readSide(ours.Records[:b.Size()], nil, 0)
	if err := cmp.Or(err1, err2); err != nil {
		return false, fmt.Errorf("comparing the mirror's last batch: %w", err)
	}
	found := metadata.Compared{Next: c.at.End}
	match(&found, there.records, here.records, true)
	if found.Difference != "" || a.LastOffset() != b.LastOffset() || a.ProducerID != b.ProducerID ||
		a.IsControl() != b.IsControl() || a.IsControl() && a.MaxTimestamp != b.MaxTimestamp {
		return false, contradicted("the source has truncated its log, or was restored from a copy: its batch at offset %d is not the mirror's", c.at.End-1)
	}
	c.answer.RecordBatches = theirs[a.Size():]
	return true, nil
}
