package sim

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// After a crash a node begins with the metadata that it saved last. These may name an earlier
// replica of a partition than the one that the node has. The present one must not wait for the
// deletion of the earlier one, because the Raft group may have no leader without it.
func TestAnEarlierReplicaDoesNotKeepThePresentOneClosed(t *testing.T) {
	for seed := range uint64(4) {
		func() {
			m := mover{trial{t: t, Script: newScript(3, seed+1, func(s *settings) { s.metaEntries = 1000 })}}
			defer m.Close()
			accepted := func(answer string, err error) {
				t.Helper()
				if err != nil || answer != "accepted" {
					t.Fatalf("seed %d: %s %v", seed+1, answer, err)
				}
			}
			n := m.w.Nodes[1]
			m.must(m.Topic("t", 1, 1, "", 1))
			m.must(m.Topic("other", 1, 1, "", 2))
			m.put(1, "first")

			// Node 2 has no space for a new replica. It saves the metadata when it deletes another.
			full := n.FS.Inject(vfs.Fault{Ops: vfs.OpMkdir, Match: "/data/topics/t/*/*", Count: -1, Err: syscall.ENOSPC})
			accepted(m.BeginMove("t", 2))
			m.await("the replica to fail", func() bool { return full.Fired() > 0 })
			earlier := m.image(2).Change.Adding[0]
			accepted(m.Reassign("other", 3))
			m.await("the other replica to go", func() bool { return m.raft(2, "other") == nil })
			accepted(m.BeginMove("t"))
			m.must(m.Moved("t", 1))
			full.Remove()
			accepted(m.Reassign("t", 2))

			m.Power(2)
			m.must(m.Start(2))
			m.serves(2)
			if _, _, err := m.Leader("t"); err != nil {
				t.Fatalf("seed %d: %v: %q", seed+1, err, m.Status("t"))
			}
			m.put(2, "second")
			if got, err := m.Read(2, "t", ""); err != nil || got != "0:first 1:second" {
				t.Errorf("seed %d: read %q, %v", seed+1, got, err)
			}
			m.await("the earlier replica's files to go", func() bool {
				names, _ := n.FS.List("/data/topics/t")
				return !slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, fmt.Sprint(".", earlier.Log)) })
			})
		}()
	}
}
