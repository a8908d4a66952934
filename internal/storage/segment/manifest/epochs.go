package manifest

import (
	"cmp"
	"slices"
	"sort"
)

// EpochStart is a leader epoch and its first offset.
type EpochStart struct {
	Epoch int32
	Start int64
}

// Epochs ascends in both fields. Its methods change no element, so a copy stays valid.
type Epochs []EpochStart

// Note adds the leader epoch of the next batch, which begins at offset, if it is a new one.
func (e Epochs) Note(epoch int32, offset int64) Epochs {
	known := len(e) > 0 && e[len(e)-1].Epoch >= epoch
	if epoch < 0 || known {
		return e
	}
	return append(e, EpochStart{Epoch: epoch, Start: offset})
}

// With returns e merged with more, the leader epochs of other batches of the same log.
func (e Epochs) With(more Epochs) (all Epochs) {
	both := slices.Concat(e, more)
	slices.SortStableFunc(both, func(a, b EpochStart) int { return cmp.Compare(a.Start, b.Start) })
	for _, x := range both {
		all = all.Note(x.Epoch, x.Start)
	}
	return all
}

// From returns the epochs of a log that starts at the offset start.
func (e Epochs) From(start int64) Epochs {
	later := e.firstAfter(start)
	if later == 0 {
		return e
	}
	return slices.Concat(Epochs{{Epoch: e[later-1].Epoch, Start: start}}, e[later:])
}

// firstAfter returns the index of the first epoch that begins above an offset, or len(e).
func (e Epochs) firstAfter(offset int64) int {
	return sort.Search(len(e), func(i int) bool { return e[i].Start > offset })
}

// At returns the epoch of the record at an offset, or the first epoch if that begins later. Without
// epochs it returns -1.
func (e Epochs) At(offset int64) int32 {
	if len(e) == 0 {
		return -1
	}
	i := max(e.firstAfter(offset)-1, 0)
	return e[i].Epoch
}

// End answers OffsetForLeaderEpoch as Kafka does (KIP-101, KIP-279). It returns the largest epoch
// that is not above the given one, and the offset after its last record. An epoch before all known
// ones ends at the first offset. Without epochs, and for the epoch -1, both results are -1.
func (e Epochs) End(epoch int32, logEnd int64) (int32, int64) {
	if len(e) == 0 || epoch == -1 {
		return -1, -1
	}
	i := sort.Search(len(e), func(i int) bool { return e[i].Epoch > epoch })
	if i > 0 {
		epoch = e[i-1].Epoch
	}
	if i < len(e) {
		return epoch, e[i].Start
	}
	return epoch, logEnd
}

func (e Epochs) ascending() bool {
	last := EpochStart{Epoch: -1}
	for _, x := range e {
		if x.Epoch <= last.Epoch || x.Start < last.Start {
			return false
		}
		last = x
	}
	return true
}
