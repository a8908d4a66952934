package main

import (
	"context"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/test/support/oracle"
)

// codecRecords is how many records a client sends with each codec.
const codecRecords = 1000

// checkStored checks on every node's disk that the topic of a codec has all records, in order of
// offset, valid, and compressed as the client sent them.
func checkStored(ctx context.Context, c *cluster, topic, codec string) error {
	want, err := record.ParseCodec(codec)
	if err != nil || c.peer {
		return err
	}
	for _, n := range c.nodes.Nodes {
		if err := awaitStored(ctx, n.Dir, topic, want); err != nil {
			return fmt.Errorf("node %d's disk: %s: %w", n.ID, topic, err)
		}
	}
	return nil
}

// awaitStored reads the disk until all records are there, because followers apply them slightly
// later than the leader.
func awaitStored(ctx context.Context, data, topic string, want record.Codec) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		err := readStored(data, topic, want)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

func readStored(data, topic string, want record.Codec) error {
	disk, err := oracle.ReadDisk(data)
	if err != nil {
		return err
	}
	next, inCodec := int64(0), 0
	err = disk.Batches(oracle.TP{Topic: topic}, func(b []byte) error {
		return record.Each(b, func(h record.Header, batch []byte) error {
			if _, err := record.Validate(batch); err != nil {
				return err
			}
			if h.BaseOffset != next {
				return fmt.Errorf("a batch at offset %d after offset %d", h.BaseOffset, next-1)
			}
			next = h.LastOffset() + 1
			if h.Codec() == want {
				inCodec += int(h.Count)
			} else if h.Codec() != record.None {
				return fmt.Errorf("a batch is stored as %s, sent as %s", h.Codec(), want)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	// Clients send a batch uncompressed if compression would make it longer, which happens with one
	// or two records.
	if next < codecRecords || inCodec*100 < int(next)*99 {
		return fmt.Errorf("%d of %d records are stored as %s, there should be %d", inCodec, next, want, codecRecords)
	}
	return nil
}
