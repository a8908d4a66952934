package wal

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

func TestTheCacheExceedsItsLimitOnlyWhileAReaderLags(t *testing.T) {
	const limit, entryBytes, steps = 64 << 10, 4 << 10, 600
	for _, c := range []struct {
		name     string
		maxLimit int64
		pause    time.Duration // between entries
		lag      uint64        // of the reader, in entries
		extended bool          // the cache exceeds its limit
		misses   bool          // the reader still misses it at the end
	}{
		{name: "nobody lags", maxLimit: 2 << 20, pause: 5 * time.Millisecond, lag: 1},
		{name: "a reader lags", maxLimit: 2 << 20, pause: 5 * time.Millisecond, lag: 100, extended: true},
		{name: "it lags beyond the maximum", maxLimit: 200 << 10, pause: 5 * time.Millisecond, lag: 100, extended: true, misses: true},
		{name: "it lags behind a light load", maxLimit: 2 << 20, pause: 200 * time.Millisecond, lag: 100, misses: true},
		{name: "there is no maximum", pause: 5 * time.Millisecond, lag: 100, misses: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			clk := clock.NewSim(time.Unix(1e9, 0))
			l := mustOpen(t, Options{FS: vfs.NewMem(1), Dir: "/log", Clock: clk, FileBytes: 4 << 20, MaxBytes: 16 << 20,
				CacheBytes: limit, MaxCacheBytes: c.maxLimit, Limits: Limits{CacheTicket: entryBytes}})
			defer l.Close()
			g, err := l.Create(1, firstState(), nil)
			if err != nil {
				t.Fatal(err)
			}

			var peak int64
			var lastMiss uint64
			for index := uint64(2); index < steps; index++ {
				l.Append(Write{Group: 1, Entries: entries(index, index, 1, entryBytes), Sync: true})
				drain(l)
				g.SetApplied(index)
				if index > c.lag+1 && !g.Cached(index-c.lag) {
					lastMiss = index
					g.Prefetch(iosched.Commit, index-c.lag, entryBytes, nil)
					drain(l)
				}
				peak = max(peak, l.Stats().CacheBytes)
				clk.Advance(c.pause)
			}

			if extended := peak > limit; extended != c.extended || peak > max(limit, c.maxLimit) {
				t.Errorf("the cache has had %d bytes", peak)
			}
			if misses := lastMiss > steps/2; misses != c.misses {
				t.Errorf("the last miss was at entry %d of %d", lastMiss, steps)
			}

			clk.Advance(keepTime)
			clk.Advance(keepTime)
			if bytes := l.Stats().CacheBytes; bytes > limit {
				t.Errorf("the cache of an idle log has %d bytes", bytes)
			}
		})
	}
}
