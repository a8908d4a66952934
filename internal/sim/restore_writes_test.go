package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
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

	c := s.heir("b")
	n := c.Nodes[0]
	if !c.Run(time.Minute, func() bool { return n.Up() && n.Process.Registered }) {
		t.Fatal(c.Failed, c.Describe())
	}

	var result string
	var early bool
	acknowledged := func() bool { return strings.HasPrefix(result, "offset") }
	load := clients.NewLoad(checks.NewModel(c, s.w.set.checks()), clients.Workload{Patience: clients.RequestTimeout})
	load.NewClient(func(producer *clients.Client) {
		for !acknowledged() {
			producer.Sleep(ms)
			if k := producer.Dial(n.ID); k != nil {
				b := record.NewBuilder()
				b.Add(c.Clock.Now().UnixMilli(), nil, []byte("new"))
				result = write(k, "t", b)
				early = n.Image().Recovering("t", 0)
				k.Close()
			}
		}
	})

	c.Run(time.Minute, acknowledged)
	if result != fmt.Sprint("offset ", 5+2*metadata.RestoreGap) || early {
		t.Errorf("the write ends with %q; during the restore: %t", result, early)
	}
}
