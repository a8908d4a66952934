package partition

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
)

// What a follower is sent to catch up goes into its segments before raft installs the snapshot. So
// it accepts only sound batches, of the range that it has asked for, without a gap. If anything is
// wrong with a chunk whose own CRC is right, the attempt ends and leaves nothing behind.
func TestDeltaChunksAreChecked(t *testing.T) {
	flip := func(b []byte, at int) []byte {
		b = slices.Clone(b)
		b[at] ^= 1
		return b
	}
	for _, tc := range []struct {
		name    string
		chunk   func(all []byte, sizes []int) []byte
		promise int64
	}{
		{"a record differs", func(all []byte, sizes []int) []byte { return flip(all[:sizes[0]], sizes[0]-3) }, 0},
		{"the second batch differs", func(all []byte, sizes []int) []byte { return flip(all[:sizes[0]+sizes[1]], sizes[0]+sizes[1]-3) }, 0},
		{"a batch is left out", func(all []byte, sizes []int) []byte {
			return append(slices.Clone(all[:sizes[0]]), all[sizes[0]+sizes[1]:sizes[0]+sizes[1]+sizes[2]]...)
		}, 0},
		{"fewer than promised", func(all []byte, sizes []int) []byte { return all[:sizes[0]] }, 1},
		{"half a batch at the end", func(all []byte, sizes []int) []byte { return all[:sizes[0]+sizes[1]-1] }, 0},
		{"more than was asked for", func(all []byte, _ []int) []byte { return all }, 0},
		{"later than was asked for", func(all []byte, sizes []int) []byte { return all[sizes[0] : sizes[0]+sizes[1]] }, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			c.fill(4)
			session := uint64(0)
			c.drop = func(env transport.Envelope) int { // the test speaks for the leader
				if r, err := catchup.DecodeRequest(env.Body); err == nil {
					session = r.Session
				}
				return 0
			}
			f := c.nodes[1]
			_, r := c.stage(1, 0)
			c.fill(4)
			c.settle()
			all := c.leader.from(0)
			var sizes []int
			if err := record.Each(all, func(h record.Header, _ []byte) error { sizes = append(sizes, h.Size()); return nil }); err != nil {
				t.Fatal(err)
			}
			bad := catchup.Chunk{Status: catchup.OK, Last: true, Session: session, Batches: tc.chunk(all, sizes)}
			if end, err := store.EndOffset(bad.Batches); err == nil {
				bad.End = end + tc.promise
			} else {
				bad.End = 1
			}
			f.p.Receive(transport.Envelope{Kind: transport.KindDeltaChunk, Body: bad.Encode()}, c.peer(1, 0))
			c.settle()
			if r.n != 1 || !errors.Is(r.err, catchup.ErrMalformed) {
				t.Errorf("staging: %d answers, %v", r.n, r.err)
			}
			if end := f.p.EndOffset(); end != 0 {
				t.Errorf("the follower's segments end at %d", end)
			}
			c.drop = nil
			snap, again := c.stage(1, 0)
			c.fetched(again)
			if err := f.install(snap); err != nil {
				t.Fatal(err)
			}
			c.agree()
		})
	}
}
