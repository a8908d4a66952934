package segment

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/record"
)

// epochFile is Kafka's leader-epoch-checkpoint: a version, a count, then a line for each epoch with
// its first offset.
const epochFile = "leader-epoch-checkpoint"

type epochStart struct {
	epoch int32
	start int64
}

// epochs says at which offset each leader epoch begins. It is ascending in both fields.
type epochs []epochStart

// note adds the leader epoch of a batch that begins at offset, if it is a new one. Batches come in
// order.
func (e epochs) note(epoch int32, offset int64) (epochs, bool) {
	if epoch < 0 || len(e) > 0 && e[len(e)-1].epoch >= epoch {
		return e, false
	}
	return append(e, epochStart{epoch, offset}), true
}

// at returns the epoch of the batch that begins at offset, if it is known.
func (e epochs) at(offset int64) (epoch int32, known bool) {
	i := sort.Search(len(e), func(i int) bool { return e[i].start > offset })
	if i == 0 {
		return -1, false
	}
	return e[i-1].epoch, true
}

// below returns the epochs that begin below end.
func (e epochs) below(end int64) epochs {
	return e[:sort.Search(len(e), func(i int) bool { return e[i].start >= end })]
}

// from returns the epochs of a log that starts at start: without those that end before it, and with
// the one that contains it beginning there.
func (e epochs) from(start int64) epochs {
	i := sort.Search(len(e), func(i int) bool { return e[i].start > start })
	if i == 0 {
		return e
	}
	out := append(epochs(nil), e[i-1:]...)
	out[0].start = start
	return out
}

// end answers OffsetForLeaderEpoch as Kafka's LeaderEpochFileCache.endOffsetFor does for the epochs
// it knows.
func (e epochs) end(epoch int32, logEnd int64) (int32, int64) {
	if len(e) == 0 || epoch == -1 {
		return -1, -1
	}
	i := sort.Search(len(e), func(i int) bool { return e[i].epoch > epoch })
	switch i {
	case 0: // older than anything here: its records are gone
		return epoch, e[0].start
	case len(e):
		return e[i-1].epoch, logEnd
	default:
		return e[i-1].epoch, e[i].start
	}
}

// check reports a batch whose leader epoch is not the one known of its offset. The CRC does not
// cover the epoch.
func (e epochs) check(h record.Header) error {
	want, known := e.at(h.BaseOffset)
	if !known { // the first epoch begins at the log start, which may lie within the batch
		want, known = e.at(h.LastOffset())
	}
	if known && h.LeaderEpoch != -1 && h.LeaderEpoch != want { // -1: no leader has set it
		return fmt.Errorf("leader epoch %d, expected %d", h.LeaderEpoch, want)
	}
	return nil
}

// checkOrder reports a batch whose leader epoch is lower than that of a batch before it. For
// batches after the last known epoch this is all that can be checked, because the CRC does not
// cover the epoch.
func (e epochs) checkOrder(h record.Header) error {
	if len(e) == 0 {
		return nil
	}
	if last := e[len(e)-1]; h.LeaderEpoch >= 0 && h.LeaderEpoch < last.epoch && h.BaseOffset >= last.start {
		return fmt.Errorf("leader epoch %d after %d", h.LeaderEpoch, last.epoch)
	}
	return nil
}

func (e epochs) encode() []byte {
	b := fmt.Appendf(nil, "0\n%d\n", len(e))
	for _, x := range e {
		b = fmt.Appendf(b, "%d %d\n", x.epoch, x.start)
	}
	return b
}

var errEpochFormat = errors.New("not a leader epoch checkpoint of version 0")

func decodeEpochs(b []byte) (epochs, error) {
	lines := strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
	if len(lines) < 2 || lines[0] != "0" {
		return nil, errEpochFormat
	}
	n, err := strconv.Atoi(lines[1])
	if err != nil || n != len(lines)-2 {
		return nil, errEpochFormat
	}
	out := make(epochs, 0, n)
	for _, line := range lines[2:] {
		a, b, _ := strings.Cut(line, " ")
		epoch, err1 := strconv.ParseInt(a, 10, 32)
		start, err2 := strconv.ParseInt(b, 10, 64)
		if err1 != nil || err2 != nil || epoch < 0 || start < 0 {
			return nil, errEpochFormat
		}
		if k := len(out); k > 0 && (out[k-1].epoch >= int32(epoch) || out[k-1].start > start) {
			return nil, errEpochFormat
		}
		out = append(out, epochStart{int32(epoch), start})
	}
	return out, nil
}

// EpochEnd returns the largest epoch in the log that is not above epoch, and the offset after its
// last record; for an epoch older than anything in the log, epoch itself and the first offset (as
// Kafka does); (-1, -1) if the log has no epochs. The caller has to check whether the Raft group
// has reached epoch at all.
func (l *Log) EpochEnd(epoch int32) (int32, int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.epochs.end(epoch, l.end)
}

// replace returns e with the epochs that begin within [base, next) replaced by found, the epochs of
// new batches there. The new batches came from a sound replica, while e may be part of the damage.
// end is the offset after the last new batch. after has the epoch and the offset of the first batch
// behind the new ones. That epoch may have begun between end and next, with batches that compaction
// has removed. If that batch is unreadable, after is as firstEpoch says.
func (e epochs) replace(base, next int64, found epochs, end int64, after epochStart) (epochs, bool) {
	if _, known := e.at(after.start); !known && after.start >= next {
		return e, false // a crash has undone a trim: found would seem to cover the unknown epochs
	}
	var out epochs
	for _, x := range e {
		if x.start < base {
			out = append(out, x)
		}
	}
	for _, x := range found {
		if n := len(out); n == 0 || out[n-1].epoch < x.epoch {
			out = append(out, x)
		}
	}
	for _, x := range e {
		if x.epoch == after.epoch && x.start >= end {
			after.start = min(after.start, x.start)
		}
	}
	if before := e.below(next); after.epoch < 0 && after.start >= next && len(before) > 0 {
		// The sound batches behind the unreadable one need the epoch that began in the gap. It
		// moves to their segment, whose repair replaces it if it is wrong.
		if x := before[len(before)-1]; x.start >= end && len(e.below(after.start+1)) == len(before) {
			after.epoch = x.epoch
		}
	}
	if n := len(out); after.epoch >= 0 && (n == 0 || out[n-1].epoch < after.epoch) {
		out = append(out, after)
	}
	for _, x := range e {
		if n := len(out); x.start >= next && (n == 0 || out[n-1].epoch < x.epoch) {
			out = append(out, x)
		}
	}
	return out, !slices.Equal(e, out)
}
