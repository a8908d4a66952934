package upgrade

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"sort"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// readEpochs returns the leader epochs below the checkpoint's end. leader-epoch-checkpoint has no checksum of its own.
// The file is trusted only if it matches the checksum in the recovery point, or else the headers of all batches.
func (d *directory) readEpochs(rows []manifest.Row) manifest.Epochs {
	stated := decodeEpochs(d.content(epochFile))
	confirmed := func(e manifest.Epochs) bool {
		return int64(crc32.Checksum(encodeEpochs(e), castagnoli)) == d.point.epochSum
	}
	var found manifest.Epochs
	var from int64
	if flushed := epochsBelow(stated, d.point.end); len(stated) > 0 && confirmed(stated) {
		from = everything
	} else if len(flushed) > 0 && confirmed(flushed) { // a later flush has added epochs
		found, from = flushed, d.point.end
	}
	agree := from > 0 || d.point.epochSum < 0 // otherwise the checksum has shown the file to be wrong
	for _, r := range rows {
		if r.End.Offset <= from {
			continue
		}
		d.with(logName(r.Base), func(w *window) {
			for _, h := range d.headers(w, 0, r.Base) {
				if h.LastOffset() >= r.End.Offset {
					break
				}
				if h.LastOffset() >= max(d.start, from) {
					found = found.Note(h.LeaderEpoch, h.BaseOffset)
					agree = agree && epochOf(stated, h) == h.LeaderEpoch
				}
			}
		})
	}
	if agree { // the file also knows the epochs of compacted and lost batches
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
	var last int64
	for line := range bytes.Lines(b) {
		var x manifest.EpochStart
		if _, err := fmt.Sscan(string(line), &x.Epoch, &x.Start); err == nil && x.Start >= last {
			e, last = e.Note(x.Epoch, x.Start), x.Start
		}
	}
	if !bytes.Equal(b, encodeEpochs(e)) {
		return nil
	}
	return e
}
