package link

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A source that is restored from a copy of its files uses its leader epochs again, so they do not
// show that it has other records than the mirror. But no connection survives a restore. So on each
// connection the first fetch of a mirror begins with its last batch, and the two batches are compared.
//
// Brokers before Kafka 3.1 are asked by the topic's name, and the oldest compare no epochs. There the
// same comparison finds a truncation or a new topic of that name. It is made for each new leader epoch,
// which gets a new cursor, and after each error.

// checkConnection makes all mirrors compare their last batches again if a response came over a new connection. It
// reports whether the response must be discarded, because its request relied on the old connection.
func (f *fetcher) checkConnection(due []*cursor) (void bool) {
	if f.dialed == f.source.dialed {
		return false
	}
	f.dialed = f.source.dialed
	void = slices.ContainsFunc(due, func(c *cursor) bool { return c.resumed })
	for _, c := range f.cursors {
		c.resumed = false
		c.end = -1
	}
	return void
}

// rereads reports whether the request begins with the mirror's last batch. If the source has deleted
// that batch, nothing is compared.
func (c *cursor) rereads() bool { return !c.resumed && max(c.at.Start, c.start) < c.at.End }

// batch is a record batch that has passed record.Check.
type batch struct {
	record.Header
	bytes []byte
}

// firstBatch returns the first of some batches.
func firstBatch(batches []byte) (batch, error) {
	h, err := record.Check(batches)
	if err != nil {
		return batch{}, err
	}
	return batch{h, batches[:h.Size()]}, nil
}

// resume removes the first batch from the response, and reports whether it equals the mirror's last batch. If not, the
// caller must drop the response.
func (c *cursor) resume() (bool, error) {
	batches := c.answer.RecordBatches
	if len(batches) == 0 {
		// Unless other partitions have filled the response, compaction has removed the batch.
		if !c.crowded && c.answer.HighWatermark == c.at.End && c.p.Tier().Config().Compaction.Enabled {
			c.resumed = true
		}
		return false, nil
	}
	theirs, err := firstBatch(batches)
	if errors.Is(err, record.ErrTruncated) {
		return false, nil // Other partitions have filled the response.
	}
	if err != nil {
		return false, fmt.Errorf("the source sends a damaged batch at offset %d: %w", c.at.End-1, err)
	}
	ours, err := c.lastBatch()
	if err != nil {
		return false, fmt.Errorf("reading the mirror's last batch: %w", err)
	}
	if theirs.Count == 0 || ours.Count == 0 || max(theirs.BaseOffset, ours.BaseOffset) >= c.at.End {
		// Compaction has emptied or removed the batch on one side, so only the epochs can be compared.
		c.resumed = true
		return false, nil
	}
	if err := checkSameBatch(theirs, ours, c.at.End); err != nil {
		return false, err
	}
	c.answer.RecordBatches = batches[theirs.Size():]
	return true, nil
}

// lastBatch reads the mirror's last batch. It returns an empty batch if the log has none.
func (c *cursor) lastBatch() (batch, error) {
	res, err := c.p.Fetch(partition.FetchRequest{
		Offset:             c.at.End - 1,
		MaxBytes:           1,
		CurrentLeaderEpoch: -1,
		LastFetchedEpoch:   -1,
	})
	if err != nil {
		return batch{}, err
	}
	if len(res.Records) == 0 {
		return batch{}, nil
	}
	return firstBatch(res.Records)
}

// checkSameBatch decides whether the source still has the last batch of a mirror that ends at an
// offset. Either side may lack records, which compaction has removed. If the source has diverged, the
// error is permanent.
func checkSameBatch(theirs, ours batch, end int64) error {
	there, err := readSide(theirs.bytes, nil, 0)
	if err != nil {
		return fmt.Errorf("comparing the mirror's last batch: %w", err)
	}
	here, err := readSide(ours.bytes, nil, 0)
	if err != nil {
		return fmt.Errorf("comparing the mirror's last batch: %w", err)
	}
	found := adminapi.Compared{Next: end}
	matchRecords(&found, there.records, here.records, true)
	if found.Difference != "" || !sameHeader(theirs.Header, ours.Header) {
		return permanentf("the source has truncated its log, or was restored from a copy: "+
			"its batch at offset %d is not the mirror's", end-1)
	}
	return nil
}

// sameHeader compares the fields that neither copying nor compaction changes. Markers have no records
// to compare, so their times must be equal.
func sameHeader(a, b record.Header) bool {
	if a.LastOffset() != b.LastOffset() || a.ProducerID != b.ProducerID || a.IsControl() != b.IsControl() {
		return false
	}
	return !a.IsControl() || a.MaxTimestamp == b.MaxTimestamp
}
