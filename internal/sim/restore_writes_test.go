package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A restore lowers committed offsets to the end of the log. A record that it accepted before would raise that end, and a
// group whose offset is beyond the backup would skip the record.
func TestARestoreAcceptsNoRecordBeforeItHasLoweredTheOffsets(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.write(5)
	_, err := s.Keep("ahead", "t", 9)
	s.must(err)
	s.backUp("b")

	// The restore cannot lower the offsets while the bucket lacks them.
	c := s.heir("b")
	offsetsTopic := s.w.Nodes[0].Image().Topics.At(group.Topic)
	withheld := s.keys(objformat.FolderOf(offsetsTopic.ID, 0).Key(objformat.Records))
	for _, key := range withheld {
		s.must(c.Config.Store.Delete(t.Context(), key))
	}

	n := c.Nodes[0]
	imported := func() bool {
		if !n.Up() || !n.Process.Registered {
			return false
		}
		p, open := n.Process.Core.Partitions().Lookup("t", 0)
		return open && p.Leading() != 0 && p.HighWatermark() > 0
	}
	if !c.Run(time.Minute, imported) {
		t.Fatal(c.Failed, c.Describe())
	}

	var result string
	acknowledged := func() bool { return strings.HasPrefix(result, "offset") }
	load := clients.NewLoad(checks.NewModel(c, s.w.set.checks()), clients.Workload{Patience: clients.RequestTimeout})
	load.NewClient(func(producer *clients.Client) {
		for !acknowledged() {
			producer.Sleep(ms)
			if k := producer.Dial(n.ID); k != nil {
				b := record.NewBuilder()
				b.Add(c.Clock.Now().UnixMilli(), nil, []byte("new"))
				result = write(k, "t", b)
				k.Close()
			}
		}
	})

	c.Run(time.Minute, func() bool { return result != "" })
	if !n.Image().Recovering("t", 0) {
		t.Fatal("the restore has ended without the committed offsets")
	}
	if result != kerr.NotLeaderForPartition.Message {
		t.Fatalf("a write during the restore ends with %q", result)
	}

	for _, key := range withheld {
		s.must(c.Config.Store.Put(t.Context(), key, s.store.Objects[key]))
	}
	c.Run(time.Minute, acknowledged)
	if result != fmt.Sprint("offset ", 5+2*metadata.RestoreGap) {
		t.Errorf("a write after the restore ends with %q", result)
	}
}
