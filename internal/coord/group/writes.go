package group

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// write is a write of a group whose outcome is not known yet: an offset commit, a deletion of offsets, or a change of
// a consumer, share or streams group.
type write struct {
	partitions []record.TopicPartition // the partitions whose offsets the write sets or deletes
	waiting    []func()                // given to afterWrites while this was the last write
}

// beginWrite adds a write of the offsets of partitions. endWrite must follow once its outcome is
// known, and then writeEnded.
func (g *group) beginWrite(partitions []record.TopicPartition) *write {
	w := &write{partitions: partitions}
	g.writes = append(g.writes, w)
	return w
}

// endWrite removes a write. A callback that waits for it must also wait for the writes that began before it, so the
// callback moves to the preceding write if there is one.
func (g *group) endWrite(w *write) {
	i := slices.Index(g.writes, w)
	g.writes = coord.Trim(slices.Delete(g.writes, i, i+1))

	if i > 0 {
		before := g.writes[i-1]
		before.waiting = append(before.waiting, w.waiting...)
		return
	}
	g.onWritten = append(g.onWritten, w.waiting...)
}

// afterWrites calls f once the outcome of all writes that the group has begun so far is known, so
// that f sees their offsets. Later writes may have begun by then, because in a large group there
// may always be one. f must not replace their offsets (beingWritten). If the partition is unloaded
// before that, f is called nevertheless, and finds s.unloaded set.
func (s *shard) afterWrites(g *group, f func()) {
	if n := len(g.writes); n > 0 {
		g.writes[n-1].waiting = append(g.writes[n-1].waiting, f)
		return
	}
	f()
}

// canWrite reports whether records may still be written for a group. A callback of afterWrites may find that the
// partition has been unloaded, or that the group is gone or being deleted.
func (s *shard) canWrite(g *group) bool {
	return !s.unloaded && s.groups[g.id] == g && !g.deleting
}

// writeEnded calls the functions that have waited for the writes which have ended.
func (s *shard) writeEnded(g *group) {
	for len(g.onWritten) > 0 {
		f := g.onWritten[0]
		g.onWritten = coord.Trim(slices.Delete(g.onWritten, 0, 1))
		f()
	}
}

// beingWritten returns the partitions for which an offset commit or deletion is in flight.
func (g *group) beingWritten() map[record.TopicPartition]bool {
	all := map[record.TopicPartition]bool{}
	for _, w := range g.writes {
		for _, tp := range w.partitions {
			all[tp] = true
		}
	}
	return all
}
