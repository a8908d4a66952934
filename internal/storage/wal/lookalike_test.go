package wal

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A producer chooses the bytes of its records. They may look like a block with the right checksum
// for their place, in the present file or in the one that it becomes when it is reused. A start
// must not take them for a block.
func TestEntriesThatLookLikeBlocksAreNoBlocks(t *testing.T) {
	const pages = 8
	for name, firstSeq := range map[string]uint32{"in the same file": 1, "in a reused file": 2} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem(1)
			o := simOptions(disk)
			o.Tag = 0 // the default
			l := mustOpen(t, o)
			defer l.Close()
			g, err := l.Create(1, firstState(), nil)
			if err != nil {
				t.Fatal(err)
			}
			drain(l)
			block := l.wr.end.off()
			body := block + frameSize + recordSize
			data := make([]byte, (pages+1)*blockAlign-frameSize-recordSize)
			for i := range uint32(pages) { // each page is meant for another file
				seq, off := firstSeq+i, block+int64(i+1)*blockAlign
				putFrame(data[off-body:][:frameSize], frame{blockLen: frameSize, durable: mkPos(seq+1, 0), first: seq}, seq, off)
			}
			l.Append(Write{Group: 1, Entries: []*raftpb.Entry{{Index: new(uint64(2)), Term: new(uint64(1)), Data: data}}, Sync: true})
			drain(l)
			if at := g.locs[0].position(); at != mkPos(1, body) {
				t.Fatalf("the entry is at %x, not at %x", at, mkPos(1, body))
			}
			for i := uint64(3); l.wr.end.seq() < pages; i++ {
				r := mustOpen(t, simOptions(disk.CrashClone(i)))
				if g := r.Group(1); g == nil || g.Damage() != nil || g.LastIndex() != i-1 {
					t.Fatalf("the start after entry %d has lost the group, or a part of it", i-1)
				}
				for c, done := r.Scrub(), false; !done; {
					out, err := c.Step(1 << 20)
					if done = out.Done; err != nil || len(out.Hits) > 0 {
						t.Fatalf("the scrubber finds %+v, %v", out.Hits, err)
					}
				}
				if err := r.Close(); err != nil {
					t.Fatal(err)
				}
				l.Checkpoint(1, Checkpoint{Index: i - 1, Term: 1}, nil)
				l.Append(Write{Group: 1, Entries: entries(i, i, 1, 10<<10), Sync: true})
				drain(l)
			}
		})
	}
}
