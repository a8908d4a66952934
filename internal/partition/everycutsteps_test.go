package partition

import (
	"bytes"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// randomSolo returns a replica whose limits depend on the seed, and the source of later choices.
func randomSolo(t *testing.T, seed uint64) (*solo, *rand.Rand) {
	rng := rand.New(rand.NewPCG(seed, 7))
	var limits wal.Limits
	if seed%2 == 0 { // a block for each record
		limits.DirBytes = 1
	}
	if seed%4 > 1 {
		limits = wal.Limits{BlockBytes: 500 + rng.Int64N(4000), DirBytes: 150 + rng.IntN(700),
			ExtentHistory: 1 + rng.Int64N(5000), History: 1 + rng.Uint64N(40), CacheTicket: 1 + rng.Int64N(1000)}
	}
	return newSolo(t, seed, 100, limits), rng
}

// soloStep is an event in the life of a replica.
type soloStep struct {
	name string
	do   func()
}

// steps returns the events from which the random tests choose.
func (s *solo) steps(rng *rand.Rand) []soloStep {
	t := s.t
	batch := func() []byte {
		return makeBatch(t, batchSpec{records: 1 + rng.IntN(3), value: string(bytes.Repeat([]byte{'a' + byte(rng.IntN(26))}, rng.IntN(900)))})
	}
	end := func() uint64 { return uint64(len(s.now().entries)) + 1 }
	write := func(keep, term uint64, n int) {
		var all [][]byte
		for range n {
			if rng.IntN(3) == 0 {
				all = append(all, state.Command{Kind: state.CommandLogStart}.Encode(1))
				continue
			}
			entry := batch()
			for rng.IntN(4) == 0 {
				entry = append(entry, batch()...)
			}
			all = append(all, entry)
		}
		s.write(keep, term, all...)
	}
	install := func(whole bool) {
		s.work()
		all := [][]byte{batch()}
		for rng.IntN(4) > 0 {
			all = append(all, batch())
		}
		if s.install(rng, whole, all...); rng.IntN(2) == 0 {
			s.work()
		}
	}
	return []soloStep{
		{"write", func() { write(end(), s.now().term, 1+rng.IntN(4)) }},
		{"write", func() { write(end(), s.now().term, 1+rng.IntN(4)); s.work() }},
		{"write, then a new leader replaces some of it in the same group commit", func() {
			write(end(), s.now().term, 1+rng.IntN(4))
			keep := s.committed + rng.Uint64N(end()-s.committed+1)
			write(keep, s.now().term+1, 1+rng.IntN(3))
			s.work()
		}},
		{"a new leader replaces entries", func() {
			write(s.committed+rng.Uint64N(end()-s.committed+1), s.now().term+1, 1+rng.IntN(3))
			s.work()
		}},
		{"commit", func() { s.work(); s.commit(s.committed + rng.Uint64N(end()-s.committed+1)) }},
		{"commit all", func() { s.work(); s.commit(end()) }},
		{"flush", s.flush},
		{"the disk is full when an extent is written, made or linked", func() {
			full := s.disk.Inject(vfs.Fault{Ops: vfs.OpWrite | vfs.OpCreate | vfs.OpLink, Match: "*.lane", Skip: rng.IntN(2), Err: syscall.ENOSPC})
			defer full.Remove()
			write(end(), s.now().term, 1+rng.IntN(4))
			s.work()
		}},
		{"the disk is full when records are applied and flushed, until the reserve is freed", func() {
			write(end(), s.now().term, 1+rng.IntN(4))
			s.work()
			s.fill(rng.IntN(6))
			s.commit(end())
			s.flush()
			s.freeReserve()
		}},
		{"nothing for a while", func() { s.clk.Advance(3 * time.Second); s.work() }},
		{"delete records", func() {
			s.work()
			trim := state.Command{Kind: state.CommandLogStart, Arg: s.now().end(s.applied)}
			s.write(end(), s.now().term, trim.Encode(1))
			s.work()
			s.commit(end())
			s.flush()
			s.clk.Advance(time.Minute)
			s.work()
		}},
		{"some records are deleted, their segment is trimmed, and the log's files expire", func() {
			write(end(), s.now().term, 1+rng.IntN(4))
			s.work()
			s.commit(end())
			trim := state.Command{Kind: state.CommandLogStart, Arg: s.now().end(s.applied - rng.Uint64N(min(s.applied, 3)))}
			s.write(end(), s.now().term, trim.Encode(1))
			s.work()
			s.commit(end())
			for range 7 {
				s.clk.Advance(time.Minute)
				s.work()
				s.flush()
			}
		}},
		{"a follower fetches records ahead of its log, and gets their entries then", func() {
			s.work()
			s.commit(end())
			all := [][]byte{batch(), batch(), batch()}
			g := s.p.store.Acquire()
			for _, b := range all {
				b = bytes.Clone(b)
				record.SetOffset(b, g.State().End, int32(s.now().term))
				if err := g.Append(b, extent.Location{}, true); err != nil {
					t.Fatal(err)
				}
			}
			if rng.IntN(2) == 0 {
				if _, err := g.Flush(); err != nil {
					t.Fatal(err)
				}
			}
			s.p.store.Release()
			s.write(end(), s.now().term, all...)
			s.work()
			s.commit(end())
		}},
		{"another group fills the log, and this one is carried forward", func() {
			write(end(), s.now().term, 1+rng.IntN(4))
			s.crowdOut()
		}},
		{"a follower catches up by a delta", func() { install(false) }},
		{"a follower catches up by a full copy", func() { install(true) }},
		{"the process is killed", func() {
			s.work()
			s.close()
			s.disk.Kill()
			s.open()
			s.matches("after a kill")
			s.commit(s.committed)
			s.holds("after a kill")
		}},
		{"the power fails", func() {
			s.close()
			s.disk.Crash(rng.Uint64())
			s.open()
			s.matches("after a power cut")
			s.commit(s.committed)
			s.holds("after a power cut")
		}},
		{"a clean stop", func() {
			s.work()
			if err := s.p.Close(); err != nil {
				t.Fatal(err)
			}
			s.close()
			if err := s.log.Close(); err != nil {
				t.Fatal(err)
			}
			s.open()
			s.matches("after a stop")
			s.commit(s.committed)
		}},
	}
}
