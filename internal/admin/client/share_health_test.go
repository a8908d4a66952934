package client

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestAQueueIsEmptyOnlyIfEveryPartitionSaysSo(t *testing.T) {
	for name, c := range map[string]struct {
		rest Queue
		want bool
	}{
		"finished":               {Queue{{Topic: "t"}, {Topic: "other", Lag: 1}}, true},
		"a partition is missing": {nil, false},
		"unknown lag":            {Queue{{Topic: "t", Lag: -1}}, false},
		"behind a due job":       {Queue{{Topic: "t", Lag: 3, Blocked: 2}}, false},
		"behind a scheduled job": {Queue{{Topic: "t", Lag: 3, Scheduled: 1, Blocked: 2}}, true},
		"a new partition":        {Queue{{Topic: "t"}, {Topic: "t", Lag: 1}}, false},
	} {
		if got := append(Queue{{Topic: "t"}}, c.rest...).Empty(map[string]int{"t": 2}); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestBlockedJobsWithoutAScheduledOneAreNoEmptyQueue(t *testing.T) {
	if (Queue{{Topic: "t", Lag: 5, Blocked: 5}}).Empty(map[string]int{"t": 1}) {
		t.Error("the queue counts as empty")
	}
}

func TestAQueueHasANoteForEachLimitExceptLocks(t *testing.T) {
	q := Queue{{Topic: "t"}, {Topic: "t", Partition: 1, Limit: "retries"}, {Topic: "t", Partition: 2, Limit: "locks"}}

	notes := q.LimitNotes("senders")
	if len(notes) != 1 || !strings.Contains(notes[0].What, `"senders" is held back in t-1 by the limit on retries`) {
		t.Errorf("the notes are %+v", notes)
	}
}

func TestOnlyNewerNodesKnowWorkers(t *testing.T) {
	for version, want := range map[string]bool{
		"": false, "v0.8.0": false, "0.8.0-dev+1ae4539": false, "0.9.0-dev": true, "v0.10.1": true, "v1.0.0": true,
	} {
		if got := (Described{{Name: config.NodeVersion, Value: &version}}).runsRelease9(); got != want {
			t.Errorf("%q: %v", version, got)
		}
	}
	if (Described{}).runsRelease9() {
		t.Error("Kafka knows workers")
	}
}
