package reconcile

import (
	"context"
	"log/slog"
	"testing"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// replacing answers as the controller does for a Raft group that it does not have any more: there
// is nothing to do.
type replacing struct{ Controller }

func (replacing) ReplaceReplica(context.Context, uint64, uint64) error { return nil }

// A topic is deleted before a damaged replica of it was replaced. The node must not ask for the
// replacement for ever.
func TestADamagedReplicaOfADeletedTopicIsForgotten(t *testing.T) {
	r := New(Config{Node: 1, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Metadata: fakeMetadata{metadata.Empty()}, Controller: replacing{},
		Leader: func(uint64) int32 { return -1 }}).replacer
	r.add(7, 10)
	if again := r.step(t.Context()); again || len(r.damaged) > 0 {
		t.Errorf("it is asked for again: %v, %+v", again, r.damaged)
	}
}
