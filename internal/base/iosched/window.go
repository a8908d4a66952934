package iosched

import (
	"slices"
	"time"
)

const (
	// minPiece is the smallest transfer, and the smallest window, in bytes.
	minPiece = 128 << 10
	// fullPiece is the most that cloud volumes count as one operation. Smaller transfers waste IOPS.
	fullPiece = 256 << 10
	// maxPiece is the largest transfer, and maxWindow the largest window, in bytes.
	maxPiece  = 1 << 20
	maxWindow = 32 << 20

	// queueingDelay is how much longer than a lone operation the disk's queue may be. With less, the disk would idle
	// between two operations.
	queueingDelay = 3 * time.Millisecond
	// probeInterval is how often a transfer runs alone, to measure a lone operation.
	probeInterval = 2 * time.Second
	// probeMemory is the idle time after which the probes are forgotten.
	probeMemory = 5 * time.Second

	// A disk is fast if a probe takes less than fastProbe, which no network volume does. It then gets reads with
	// read-ahead, streamWindow bytes at a time. If the average latency of those reads exceeds slowStream, the read-ahead
	// is off for streamPause times the last latency.
	fastProbe    = 900 * time.Microsecond
	streamWindow = 4 << 20
	slowStream   = 20 * time.Millisecond
	streamPause  = 200
)

// window adapts the limit on the background bytes in flight to their latency. It reads no clock.
//
// Under constant load no operation finds the disk idle. So the window closes now and then for one transfer, a probe, as
// in BBR's ProbeRTT.
type window struct {
	size int64 // in bytes; 0 stands for minPiece

	probes  []time.Duration // the latencies of the last probes
	probeAt time.Time       // when the next probe is due

	streamLatency   time.Duration // a moving average for reads with read-ahead, per maxPiece bytes
	streamsResumeAt time.Time     // when such reads are allowed again after a pause

	// The window is resized once in each round.
	roundBegan time.Time     // the round ends with the first transfer that began after this time
	least      time.Duration // the least latency of the round; 0 before the first
	full       bool          // the window has delayed or shortened a transfer in this round
}

func (w *window) limit() int64 { return max(w.size, minPiece) }

func (w *window) probeDue(now time.Time) bool { return !now.Before(w.probeAt) }

// observeProbe records the latency of a transfer that ran alone.
func (w *window) observeProbe(began, now time.Time) {
	const kept = 4 // how many of the latest probes count

	if now.Sub(w.probeAt) > probeMemory {
		w.probes = nil
	}
	w.probes = append(w.probes, now.Sub(began))
	w.probes = w.probes[max(len(w.probes)-kept, 0):]

	// Every transfer is a probe until there are enough of them.
	w.probeAt = now
	if len(w.probes) == kept {
		w.probeAt = now.Add(probeInterval)
	}
}

// fast reports whether reads may use the kernel's read-ahead.
func (w *window) fast(now time.Time) bool {
	return !w.probeDue(now) && slices.Min(w.probes) < fastProbe && now.After(w.streamsResumeAt)
}

// observeStream records the latency of a read with the kernel's read-ahead.
func (w *window) observeStream(began, now time.Time, bytes int64) {
	pieces := max(bytes/maxPiece, 1)
	latency := now.Sub(began) / time.Duration(pieces)
	w.streamLatency += (latency - w.streamLatency) / averageOver

	if w.streamLatency > slowStream {
		w.streamsResumeAt = now.Add(streamPause * min(latency, time.Second))
		w.streamLatency = 0
	}
}

// observe records the latency of any other transfer. A probe must have come before.
func (w *window) observe(began, now time.Time) {
	if latency := now.Sub(began); w.least == 0 || latency < w.least {
		w.least = latency
	}
	if began.Before(w.roundBegan) {
		return
	}

	target := slices.Min(w.probes) + queueingDelay
	w.size = resize(w.limit(), w.least, target, w.full)
	w.roundBegan = now
	w.least = 0
	w.full = false
}

// resize returns the window for the next round. It grows slowly, because volumes serve short bursts faster than they
// can sustain. A window that was not full does not grow.
func resize(size int64, latency, target time.Duration, full bool) int64 {
	if latency <= target && !full {
		return size
	}

	// The window moves halfway to the size that would meet the target, and grows by at most a quarter.
	proportional := size * target.Microseconds() / latency.Microseconds()
	next := min((size+proportional)/2, size+size/4)
	return min(max(next, minPiece), maxWindow)
}

// pieceFor returns the size of the transfers in a window of limit bytes. A large window holds at least two, so that
// the disk has work while the next one is issued.
func pieceFor(limit int64) int64 {
	if limit < fullPiece {
		return minPiece
	}

	half := limit / 2 / fullPiece * fullPiece // rounded down to full pieces
	return min(max(half, fullPiece), maxPiece)
}
