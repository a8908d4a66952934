package partition

import (
	"path"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// An offset has changed in the source's compacted file, and the confirmation meets an error.
func TestASourceSendsNothingThatItFailedToConfirm(t *testing.T) {
	for name, fault := range map[string]vfs.Fault{
		"reading the headers": {Ops: vfs.OpRead, Err: syscall.ENOMEM},
		"reading them again":  {Ops: vfs.OpRead, Skip: 1, Err: syscall.ENOMEM},
		"full disk":           {Ops: vfs.OpWrite, Count: 3, Err: syscall.ENOSPC},
	} {
		t.Run(name, func(t *testing.T) {
			c := threeCompacted(t)
			c.writeLasting(2)
			c.writeKeys("moved")
			for range 4 {
				c.writeKeys("k")
			}
			c.writeLasting(40)
			c.applyAndCompact(c.nodes...)
			nd, source := c.nodes[2], c.nodes[0]
			before := nd.values()
			c.nodes[1].down(1, false)
			file, at := source.position(6)
			if err := source.fs.FlipBit(file, at+7, 0); err != nil { // offset 6 becomes 7
				t.Fatal(err)
			}
			fault.Match = path.Base(file)
			source.fs.Inject(fault)
			nd.damageAt(6)
			nd.wantRepaired(before)
		})
	}
}
