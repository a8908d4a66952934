package partition

import (
	"reflect"
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A node stops before a partition's first checkpoint, and the disk can't read its file. The
// write-ahead log has all records, so the start needs none of those bytes.
func TestABadPageBeforeTheFirstCheckpointIsCutOff(t *testing.T) {
	c := newCluster(t, 1, nil)
	nd := c.nodes[0]
	c.elect(0, false)
	c.writeKeys("a", "b")
	before := nd.values()
	nd.down(0, true)
	fault := nd.fs.Inject(vfs.Fault{Ops: vfs.OpRead, Match: "*.log", Count: -1})
	nd.known = false // without that log, the file is the only copy
	if nd.tryOpen() == nil {
		t.Fatal("the only copy was cut")
	}
	nd.stop()
	nd.known = true
	nd.open()
	fault.Remove()
	c.elect(0, false)
	if got := nd.values(); !reflect.DeepEqual(got, before) {
		t.Errorf("records %v, want %v", got, before)
	}
}
