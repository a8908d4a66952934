package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/vfs"
)

func TestAnHeirDoesNotCompleteTheBackupOfALostCluster(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.write(5)
	s.must(s.order(remote.Order{Create: "monday"}))
	s.says("State:done")
	s.write(5)
	s.must(remote.Put(t.Context(), s.store, remote.Backup{Name: "tuesday", Began: s.w.Clock.Now()}.Key(remote.Begun), nil))

	cfg := s.w.set.machines(Options{Seed: 2})
	cfg.Successor = true
	withStore(&cfg, s.w.Rand, s.store.Objects, config.Remote{Restore: "monday", TakeOver: true})
	c := engine.NewCluster(cfg, unobserved{})
	defer c.StopAll()
	c.Nodes[0].Boot(-1, vfs.LoseUnsynced())
	c.Run(20*time.Second, nil)
	if all, err := remote.DescribeBackups(t.Context(), cfg.Store); len(all) != 2 || all[0].State != remote.Done || all[1].State != remote.Failed {
		t.Errorf("%+v (%v)", all, err)
	}
}

func TestABackupFromAClockThatWasAheadDisplacesNoLaterOne(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.write(5)
	ahead := remote.Backup{Name: "scheduled-ahead", Began: s.w.Clock.Now().Add(24 * time.Hour)}
	s.must(remote.Put(t.Context(), s.store, ahead.Key(remote.Begun), nil))
	s.says("State:done")
	s.must(s.alter(kmsg.ConfigResourceTypeBroker, config.BackupInterval, "60000", config.BackupKeep, "1"))
	s.must(s.Run(20 * time.Second))
	if all := s.status().Backups; all[0].State != remote.Done || s.w.Clock.Now().Sub(all[0].Began) < 10*time.Second {
		t.Errorf("%+v", all)
	}
}

// An application creates the deleted topic again, and the operator deletes that to free the name.
func TestADeletedTopicIsNotHiddenByALaterOneOfItsName(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.upload(10)
	id := s.w.LatestImage().Topics.At("t").ID.String()
	s.must(s.Topic("other", 1, 1, ""))
	remove := func() {
		s.must(s.Run(2 * time.Second))
		s.ask(&kmsg.DeleteTopicsRequest{TimeoutMillis: 1000, TopicNames: []string{"t"}}, 4)
	}
	remove()
	s.must(s.Topic("t", 1, 1, ""))
	remove()
	if err := s.order(remote.Order{Restore: "t"}); !strings.Contains(fmt.Sprint(err), id) {
		t.Fatalf("a name of two topics: %v", err)
	}
	s.must(s.order(remote.Order{Restore: id, As: "t"}))
	s.must(s.Run(3 * time.Second))
	s.readsFrom(0)
}

func TestMetadataThatAreDeletedByHandAreSavedAgain(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.upload(5)
	s.lose(s.keys(remote.Images)...)
	s.must(s.Run(10 * time.Second))
	if m, err := remote.ManifestOf(t.Context(), s.store, remote.Newest); len(m.Topics) == 0 {
		t.Errorf("no topics to restore (%v)", err)
	}
}
