package partition

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// MaxGap is the largest gap in a mirror, in offsets. The fillers, the empty batches that cover a gap, need 122 KiB for
// a gap of this size.
const MaxGap = 1 << 42

// copyEntry is the size in bytes up to which the batches of a Copy share an entry.
const copyEntry = 1 << 20

// Copy turns another cluster's batches into the same entries that producers create, so that
// applying, extents, catch-up and recovery need no special case for mirrors. It rejects any batch
// that would fence the replicas. After an error it still holds the earlier batches.
type Copy struct {
	epoch    int32
	end      int64
	open     []ProducerState
	entries  [][]byte
	expected int // bytes that are yet to come
}

// NewCopy starts a copy that continues the log at a position. bytes is its estimated size.
func NewCopy(at *Position, bytes int) *Copy {
	return &Copy{epoch: int32(at.Term), end: at.End, open: slices.Clone(at.Open), expected: bytes}
}

// End returns the offset after the last batch.
func (c *Copy) End() int64 { return c.end }

// Add adds a batch for which record.Check has returned h. It may change b, and does not keep it.
func (c *Copy) Add(h record.Header, b []byte) error {
	open := slices.IndexFunc(c.open, func(x ProducerState) bool { return x.ID == h.ProducerID })
	switch {
	case h.Count == 0 && h.IsControl() && open >= 0:
		return errors.New("compaction has removed the outcome of a transaction whose records were copied")
	case h.Count == 0:
		return c.Fill(h.LastOffset() + 1)
	case h.BaseOffset < c.end:
		return fmt.Errorf("it begins below the mirror's end, %d", c.end)
	}
	if err := record.InspectForeign(b, h); err != nil {
		return err
	}
	if h.IsControl() {
		m, err := record.ParseForeignMarker(b)
		if err != nil {
			return err
		}
		return c.mark(m, h.BaseOffset, h.MaxTimestamp)
	}
	begins := h.IsTransactional() && open < 0
	if begins && len(c.open) >= state.MaxOpenTransactions {
		return fmt.Errorf("more than %d transactions are open", state.MaxOpenTransactions)
	}
	err := c.put(h.BaseOffset, h.LastOffset()+1, b)
	if err == nil && begins {
		c.open = append(c.open, ProducerState{ID: h.ProducerID, Epoch: h.ProducerEpoch, TransactionStart: h.BaseOffset})
	}
	return err
}

// mark adds a transaction marker. It computes the marker's first offset and last stable offset from the transactions
// that are open in this copy.
func (c *Copy) mark(m record.Marker, offset, timestamp int64) error {
	m.Number, m.First, m.Stable = 0, -1, offset
	var others []ProducerState
	for _, x := range c.open {
		if x.ID == m.ProducerID {
			m.First = x.TransactionStart
		} else {
			m.Stable, others = min(m.Stable, x.TransactionStart), append(others, x)
		}
	}
	b, err := m.Batch(timestamp)
	if err == nil {
		err = c.put(offset, offset+1, b)
	}
	if err == nil {
		c.open = others
	}
	return err
}

// AbortAll adds a marker for each open transaction. The timestamp is in ms since 1970.
func (c *Copy) AbortAll(timestamp int64) error {
	for _, x := range c.open {
		if err := c.mark(record.Marker{ProducerID: x.ID, ProducerEpoch: x.Epoch}, c.end, timestamp); err != nil {
			return err
		}
	}
	return nil
}

// Fill extends the copy to an offset with filler batches, unless it already reaches that offset.
func (c *Copy) Fill(to int64) error {
	if to <= c.end {
		return nil
	}
	return c.put(to, to, nil)
}

// put adds fillers up to base, and then the batch b, which covers [base, end). The fillers and the batch share an
// entry, because the source's epoch is only known at the end of a batch.
func (c *Copy) put(base, end int64, b []byte) error {
	if base-c.end > MaxGap {
		return fmt.Errorf("a gap of %d offsets is more than the %d that a mirror takes", base-c.end, int64(MaxGap))
	}
	if n := len(c.entries); n == 0 || len(c.entries[n-1])+len(b) > copyEntry {
		c.entries = append(c.entries, make([]byte, 0, max(len(b), min(c.expected, copyEntry))))
	}
	if b != nil {
		record.SetOffset(b, base, c.epoch)
	}
	e := &c.entries[len(c.entries)-1]
	*e = append(record.AppendFillers(*e, c.end, base, c.epoch), b...)
	c.end, c.expected = end, c.expected-len(b)
	return nil
}
