package link

import (
	"context"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Kafka Streams deletes the records that it has processed. The committed offsets in this cluster lag behind the
// source's and still need those records, so a mirror's log start offset advances only as far as the driver allows.

// release allows a partition's log start offset to follow its source's up to Start.
type release struct {
	Round int32
	Start int64
}

// releaseStarts sends a snapshot's log start offsets to the leaders, and reports whether any has yet to advance.
func (d *driver) releaseStarts(ctx context.Context, r *offsetSnapshot, here reports) bool {
	releases := map[uint64]release{}
	for _, t := range r.topics {
		for _, p := range t.Partitions {
			start := r.starts[record.TopicPartition{Topic: t.Name, Partition: p.Index}]
			if at, known := here.of(t, p.Index); known && at.Start < start {
				releases[p.Group] = release{Round: t.Mirror.Round, Start: start}
			}
		}
	}
	if len(releases) == 0 {
		return false
	}
	d.collect(ctx, Request{Releases: releases}) // A missed release is repeated with the next snapshot.
	return true
}

// takeReleases is the leaders' side of releaseStarts. The fetchers advance the log start offsets.
func (s *Service) takeReleases(releases map[uint64]release) {
	led := s.ledMirrors()
	for id, r := range releases {
		if m := led[id]; m != nil && m.meta.Round == r.Round {
			m.released.Store(r.Start)
		}
	}
}

// dueStart returns where the mirror's log should start if the source's starts at an offset.
func (m *mirror) dueStart(at *partition.Position, atSource int64) int64 {
	start := min(atSource, at.End)
	if start <= at.Start {
		return at.Start
	}
	img := m.s.Image()
	if l := img.Links[m.meta.Link]; l == nil || l.Groups == "" {
		return start
	}
	return min(start, max(m.released.Load(), at.MissedTo))
}
