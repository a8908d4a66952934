package multiraft

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// spoilEnd flips a bit in the last written page of a log, and deletes its anchor. The log then
// looks as if a power cut had interrupted its last write.
func spoilEnd(t *testing.T, fs *vfs.Mem, dir string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	slices.Reverse(names)
	for _, name := range names {
		if !strings.HasSuffix(name, ".wal") {
			continue
		}
		name = filepath.Join(dir, name)
		b, err := vfs.ReadFile(fs, name, 64<<20)
		if err != nil {
			t.Fatal(err)
		}
		for at := len(b) - 1; at >= 4096; at-- {
			if b[at] != 0 {
				if err := errors.Join(fs.FlipBit(name, int64(at), 0), fs.Remove(filepath.Join(dir, "DURABLE"))); err != nil {
					t.Fatal(err)
				}
				return
			}
		}
	}
	t.Fatal("nothing is written in the log")
}

// The last block of a log is damaged, and the anchor that would show it is lost. So recovery takes
// the block for an unfinished write. The leader's heartbeat shows that entries are missing. Raft
// would panic there; instead, the replica must be fenced.
func TestAReplicaThatForgotWhatItAcknowledgedIsFencedAsDamaged(t *testing.T) {
	fenced := map[int32]error{}
	c := newCluster(t, 3, func(c *cluster) {
		c.tune = func(cfg *Config) {
			id := cfg.NodeID
			cfg.OnFence = func(_ *Replica, err error) { fenced[id] = err }
		}
	})
	l := c.leader()
	f := c.others(l)[0]
	var want []string
	for i := range 5 {
		want = append(want, fmt.Sprint("entry ", i))
		c.mustPropose(l, want[i])
	}
	c.expect(want...)
	had := c.nodes[f].log.Group(testGroup).LastIndex()
	c.kill(f)
	spoilEnd(t, c.nodes[f].fs, c.nodes[f].dir)
	c.restart(f)
	if now := c.nodes[f].log.Group(testGroup).LastIndex(); now >= had || c.nodes[f].log.Group(testGroup).Damage() != nil {
		t.Fatalf("the log ended at %d and ends at %d, damage %v: nothing was forgotten without a trace", had, now, c.nodes[f].log.Group(testGroup).Damage())
	}
	for range 20 {
		if c.tick(1); fenced[f] != nil {
			break
		}
	}
	var damaged *DamagedError
	if !errors.As(fenced[f], &damaged) || len(fenced) != 1 {
		t.Fatalf("fenced: %v", fenced)
	}
	// The replica stays fenced after a restart, with or without a leader.
	c.kill(f)
	for _, id := range c.others(f) {
		c.kill(id)
	}
	c.restart(f)
	c.settle()
	if !c.replica(f).Fenced() {
		t.Error("after a restart it takes part")
	}
	for _, id := range c.others(f) {
		c.restart(id)
	}
	c.tick(50)
	l = c.leader()
	c.mustPropose(l, "one more")
	for _, id := range c.others(f) {
		for i := 0; i < 30 && len(c.sm(id).list()) <= len(want); i++ {
			c.tick(1)
		}
		if got := c.sm(id).list(); !slices.Equal(got, append(slices.Clone(want), "one more")) {
			t.Errorf("node %d applied %q", id, got)
		}
	}
}
