package migrate

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"sort"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// readEpochs returns the leader epochs below the checkpoint's end. leader-epoch-checkpoint has no checksum of its own,
// so it is verified in one of these ways:
//
//  1. If the whole file matches the checksum in the recovery point, no batch is read.
//  2. If its epochs below the recovery point's end match, a later flush has added the others. Only these are compared
//     with the headers of the batches.
//  3. If there is no checksum, the file is compared with the headers of all batches.
//
// If the file fails, the epochs come from the headers, except for those that the checksum has confirmed.
func (d *directory) readEpochs(rows []manifest.Row) manifest.Epochs {
	stated := decodeEpochs(d.content(epochFile))
	flushed := epochsBelow(stated, d.point.end)
	confirmed := func(e manifest.Epochs) bool {
		return len(e) > 0 && int64(crc32.Checksum(encodeEpochs(e), castagnoli)) == d.point.epochSum
	}

	var found manifest.Epochs
	var confirmedBelow int64
	switch {
	case confirmed(stated):
		confirmedBelow = everything
	case confirmed(flushed):
		found = flushed
		confirmedBelow = d.point.end
	}

	noChecksum := d.point.epochSum < 0
	trusted := confirmedBelow > 0 || noChecksum
	for _, r := range rows {
		if r.End.Offset <= confirmedBelow {
			continue
		}
		d.withFile(logName(r.Base), func(w *window) {
			for _, h := range d.headers(w, r.Base) {
				if h.LastOffset() >= r.End.Offset {
					break
				}
				if h.LastOffset() >= max(d.start, confirmedBelow) {
					found = found.Note(h.LeaderEpoch, h.BaseOffset)
					trusted = trusted && epochOf(stated, h) == h.LeaderEpoch
				}
			}
		})
	}

	// The file is preferred, because it also has the epochs of compacted and lost batches.
	if trusted {
		found = stated
	}
	return epochsBelow(found, d.end)
}

// epochOf returns the leader epoch that a batch should have, or -1 if that is unknown.
func epochOf(e manifest.Epochs, h record.Header) int32 {
	if len(e) == 0 || h.LastOffset() < e[0].Start {
		return -1
	}
	return e.At(h.BaseOffset)
}

// epochsBelow returns the epochs that begin below the offset end. An append to the result does not change e.
func epochsBelow(e manifest.Epochs, end int64) manifest.Epochs {
	n := sort.Search(len(e), func(i int) bool { return e[i].Start >= end })
	return e[:n:n]
}

// encodeEpochs returns Kafka's format: a version, a count, and each epoch with its first offset.
func encodeEpochs(e manifest.Epochs) []byte {
	b := fmt.Appendf(nil, "0\n%d\n", len(e))
	for _, x := range e {
		b = fmt.Appendf(b, "%d %d\n", x.Epoch, x.Start)
	}
	return b
}

// decodeEpochs returns nil unless b is the encoding of ascending epochs.
func decodeEpochs(b []byte) (e manifest.Epochs) {
	var lastStart int64
	for line := range bytes.Lines(b) {
		var entry manifest.EpochStart
		_, err := fmt.Sscan(string(line), &entry.Epoch, &entry.Start)
		if err == nil && entry.Start >= lastStart {
			e = e.Note(entry.Epoch, entry.Start)
			lastStart = entry.Start
		}
	}

	// The loop skips the version, the count and every bad line. Encoding the result again checks all of them.
	if !bytes.Equal(b, encodeEpochs(e)) {
		return nil
	}
	return e
}
