package sim

import (
	"context"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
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
			l.until(func() error { return l.Order(remote.Order{Create: "b"}) })
			l.until(func() error {
				if all, _, _ := remote.ListBackups(context.Background(), l.w.Config.Store); len(all) != 1 || all[0].State != remote.Done {
					return fmt.Errorf("the backups are %+v", all)
				}
				return nil
			})
			l.until(func() error { return l.Order(remote.Order{Restore: "t", From: "b", As: "u"}) })
			l.require(l.produce("u", 0, 0) == stable, "the restored topic does not end at offset %d", stable)
			l.compare(l.replicas(3, "u", 0, stable+1)[0], p, stable)
		}, func(c *engine.Config) { withStore(c, engine.RandStreams(1)(6), nil, config.Remote{}) })
	}
}
