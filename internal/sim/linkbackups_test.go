package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestABackupDoesNotWaitForATransactionOfALostSource(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		mirrored(t, policy, func(l *linked, p *source.Partition) {
			if policy == "compact" {
				p.End += 5 << 31
			}
			p.Write(2)
			p.Finish(2, false)
			writeBatches(p, 5)
			stable := p.End
			p.Write(1)
			l.replicas(3, "t", 0, p.End)
			l.source.Down = true
			l.restoreCopy()
			l.require(l.produce("u", 0, 0) == stable, "the restored topic does not end at offset %d", stable)
			l.compare(l.replicas(3, "u", 0, stable+1)[0], p, stable)
		}, withBucket)
	}
}

func withBucket(c *engine.Config) { withStore(c, engine.RandStreams(1)(6), nil, config.Remote{}) }

// backUp makes the backup "b".
func (l *linked) backUp() {
	l.until(func() error { return l.Execute(adminapi.BucketCommand{Create: "b"}) })
	l.until(func() error {
		if all, _, _ := objformat.ListBackups(context.Background(), l.w.Config.Store); len(all) != 1 || all[0].State != objformat.Done {
			return fmt.Errorf("the backups are %+v", all)
		}
		return nil
	})
}

// restoreCopy backs the topic "t" up, and restores it as "u".
func (l *linked) restoreCopy() {
	l.backUp()
	l.until(func() error { return l.Execute(adminapi.BucketCommand{Restore: "t", From: "b", As: "u"}) })
}

func TestARestoredTieredMirrorHidesItsFillers(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		node := l.w.Nodes[0].Process
		l.w.Spawn(node, func() {
			node.Core.Controller().AlterConfigs(context.Background(), []controller.ConfigChange{{
				Resource: controller.Resource{Type: controller.ResourceTopic, Name: "t"}, Ops: []config.Op{{Name: "remote.storage.enable", Value: new("true")}},
			}}, false)
		})
		gap := p.End
		p.End += 1000
		writeBatches(p, 5)
		l.Sleep(2 * time.Second)
		l.restoreCopy()
		l.produce("u", 0, 0)
		u := l.replicas(3, "u", 0, p.End+1)[0]
		l.require(u.Tier().LocalStart() == p.End, "the restored records are not in the bucket alone")
		l.until(func() error {
			res, err := u.Fetch(partition.FetchRequest{Offset: gap, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Follower: true})
			if h, _ := record.ParseHeader(res.Records); err == nil && h.BaseOffset != gap+1000 {
				return fmt.Errorf("a consumer gets the batch %+v", h)
			}
			return err
		})
	}, withBucket)
}
