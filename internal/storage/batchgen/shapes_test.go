package batchgen

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func content(n int) Content {
	c := Plain()
	for i := range n {
		c.Records = append(c.Records, Record{Key: fmt.Appendf(nil, "k%d", i), Value: bytes.Repeat(fmt.Appendf(nil, "value %d ", i), i%50),
			Time:    1_700_000_000_000 + int64(i%7),
			Headers: []RecordHeader{{Key: "h", Value: []byte{byte(i)}}}[:i%2]})
	}
	return c
}

// Package record must read from every valid shape the records that were given. Batches must be the
// same each time, since simulations are repeated.
func TestSoundShapesHoldTheirContent(t *testing.T) {
	long.OneThread(t)
	names := map[string]bool{}
	for _, s := range Shapes() {
		if names[s.Name] {
			t.Errorf("%s is there twice", s.Name)
		}
		names[s.Name] = true
		for _, n := range []int{1, 2, 3, 1000} {
			c := content(n)
			b := s.Batch(c)
			if !bytes.Equal(b, s.Batch(c)) {
				t.Errorf("%s of %d records: two batches differ", s.Name, n)
			}
			if !s.Valid {
				continue
			}
			i := 0
			if _, err := record.Validate(b); err != nil {
				t.Errorf("%s: %v", s.Name, err)
			}
			err := record.Records(b, 1<<20, func(r record.Record) error {
				if want := c.Records[i]; int(r.OffsetDelta) != i || r.Timestamp != want.Time ||
					!bytes.Equal(r.Key, want.Key) || !bytes.Equal(r.Value, want.Value) || len(r.Headers) != len(want.Headers) {
					return fmt.Errorf("record %d is another", i)
				}
				i++
				return nil
			})
			if err != nil || i != n {
				t.Errorf("%s: %d records of %d, %v", s.Name, i, n, err)
			}
		}
	}
	if len(Valid()) < 30 || len(Refused()) < 60 {
		t.Errorf("%d sound shapes, %d refused ones", len(Valid()), len(Refused()))
	}
}
