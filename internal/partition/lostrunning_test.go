package partition

import (
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment/compact"
)

// lose removes a file from the directory of a running replica. "" is the directory itself.
func (nd *node) lose(name string) {
	nd.c.t.Helper()
	if err := nd.fs.RemoveAll(path.Join(nd.p.current().Dir(), name)); err != nil {
		nd.c.t.Fatal(err)
	}
}

// No reader misses these files, and no repair brings them back. Compaction must not need them, or
// each of its attempts would report damage, until a restart.
func TestCompactionGoesOnWithoutALostSmallFile(t *testing.T) {
	for _, name := range []string{"00000000000000000000.index", "recovery-point"} {
		t.Run(name, func(t *testing.T) {
			c := overwritten(t, 2)
			f := c.nodes[1]
			f.clean()
			for i := range 40 {
				c.write(fmt.Sprint(i%7*5), fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			c.advance(10 * time.Second)
			if name == "recovery-point" { // so that the file is not open
				f.stop()
				f.open()
				c.flow()
			}
			f.lose(name)
			if done := f.clean(); done.Swaps == 0 {
				t.Fatalf("%+v", done)
			}
			f.crash(1, false)
			f.scrub()
			if d := f.p.Damage(); len(d) > 0 {
				t.Errorf("after a power cut: %+v", d)
			}
		})
	}
}

// The directory of one replica is lost while the node runs. The node must go on, and the replica
// must be fenced, so that another one takes its place.
func TestALostDirectoryFencesOnlyItsReplica(t *testing.T) {
	for name, notice := range map[string]func(*cluster, *node){
		"compaction": func(c *cluster, f *node) {
			pass, err := f.p.Clean(compact.NewOffsetMap(1<<16), c.clk.Now())
			for done := false; err == nil && !done; {
				done, err = pass.Step(1 << 10)
			}
		},
		"flush": func(c *cluster, _ *node) {
			c.elect(0, false) // a new epoch has to be written
			c.write("key", []byte("value"))
			c.flow()
		},
		"repair": func(_ *cluster, f *node) { f.scrub() },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
			c.elect(0, false)
			for i := range 40 {
				c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
			}
			c.flow()
			c.advance(10 * time.Second)
			f := c.nodes[1]
			if name == "repair" { // so that the sealed file is not open
				f.stop()
				f.open()
			}
			f.lose("")
			notice(c, f)
			c.advance(70 * time.Second)
			if fenced := f.p.fault.Load() != nil; f.fatal != nil || !fenced {
				t.Errorf("fenced: %v; the node stops with: %v", fenced, f.fatal)
			}
		})
	}
}
