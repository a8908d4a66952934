package recovery

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
)

func TestWhichRecoveriesEnd(t *testing.T) {
	refs := []metadata.PartitionRef{
		refOf("t", 1, metadata.Recovery{Stage: metadata.Settling}),
		refOf("restored", 2, metadata.Recovery{Stage: metadata.Restoring}),
		refOf("healthy", 3, metadata.Recovery{}),
		refOf(txn.Topic, 4, metadata.Recovery{Stage: metadata.Settling}),
	}
	for _, c := range []struct {
		name    string
		failing uint64
		want    []uint64
	}{
		{"all lead", 0, []uint64{1, 2, 4}},
		{"the coordinator waits for a recovering partition", 1, []uint64{2}},
		{"the coordinator waits for a healthy partition", 3, []uint64{1, 2}},
		{"the coordinator does not lead", 4, []uint64{1, 2}},
	} {
		var replies []reply
		for _, ref := range refs {
			got := reply{End: 100 * int64(ref.Partition.Group)}
			if ref.Partition.Group == c.failing {
				got.Error = "no leader"
			}
			replies = append(replies, got)
		}
		steps, ends := lastSteps(refs, replies)
		var ended []uint64
		for i, step := range steps {
			ended = append(ended, step.Group)
			end := 100 * int64(step.Group)
			if step.To.Stage != metadata.Recovered || step.To.End != end || ends[i].Offset != end {
				t.Errorf("%s: %+v with %+v, want a recovery that ends at %d", c.name, step, ends[i], end)
			}
		}
		if !slices.Equal(ended, c.want) {
			t.Errorf("%s: the Raft groups %v are recovered, want %v", c.name, ended, c.want)
		}
	}
}

func TestTheStrongestVerdictEndsATransaction(t *testing.T) {
	topics := metadata.Empty().Topics.Edit()
	topics.Put("t", refOf("t", testGroup, metadata.Recovery{}).Topic)
	img := &metadata.Image{Topics: topics.Map()}
	open := []txn.Open{{Partition: txn.Partition{Topic: "t"}, Producer: 3, Epoch: 4, First: 50}}
	abort := []partition.Ending{{ProducerID: 3, Epoch: 4, Before: 51}}
	commit := []partition.Ending{{ProducerID: 3, Epoch: 4, Before: 51, Commit: true}}
	for _, c := range []struct {
		name     string
		verdicts []txn.RecoveryAction
		want     []partition.Ending
		torn     int
	}{
		{"there is no coordinator", nil, abort, 1},
		{"no coordinator knows it", []txn.RecoveryAction{txn.Torn, txn.Torn}, abort, 1},
		{"one has aborted it", []txn.RecoveryAction{txn.Abort, txn.Torn}, abort, 0},
		{"one has committed it", []txn.RecoveryAction{txn.Torn, txn.Commit, txn.Abort}, commit, 0},
		{"one still runs it", []txn.RecoveryAction{txn.Leave, txn.Commit}, nil, 0},
	} {
		var decisions []reply
		for _, v := range c.verdicts {
			decisions = append(decisions, reply{Actions: []txn.RecoveryAction{v}})
		}
		endings, torn := decideEndings(img, open, decisions)
		if !slices.Equal(endings[testGroup], c.want) || len(torn) != c.torn {
			t.Errorf("%s: %+v with %d torn, want %+v with %d", c.name, endings, len(torn), c.want, c.torn)
		}
	}
}

func TestTheCountOfTornTransactionsOnlyGrows(t *testing.T) {
	torn := []txn.Open{
		{Partition: txn.Partition{Topic: "t"}}, {Partition: txn.Partition{Topic: "t"}},
		{Partition: txn.Partition{Topic: "t", Index: 1}},
	}
	for _, c := range []struct {
		recovery metadata.Recovery
		raised   bool
	}{
		{metadata.Recovery{Stage: metadata.Settling, Torn: 1}, true},
		{metadata.Recovery{Stage: metadata.Settling, Torn: 2}, false},
		{metadata.Recovery{Stage: metadata.Settling, Torn: 3}, false},
		{metadata.Recovery{Stage: metadata.Recovered}, false},
	} {
		steps := countTorn([]metadata.PartitionRef{refOf("t", testGroup, c.recovery)}, torn)
		if (len(steps) == 1) != c.raised || c.raised && steps[0].To.Torn != 2 {
			t.Errorf("%+v: the steps are %+v", c.recovery, steps)
		}
	}
}

func TestTheTimeoutForDecisionsGrowsUntilItSuffices(t *testing.T) {
	failed := errors.New("failed")
	for _, c := range []struct {
		name                string
		timeout, took, want time.Duration
		err                 error
	}{
		{"the first call times out", 0, callTimeout, 2 * callTimeout, failed},
		{"the abandoned scan is still running", time.Minute, time.Millisecond, time.Minute, failed},
		{"a node never answers", maxDecideTimeout, maxDecideTimeout, maxDecideTimeout, failed},
		{"the call succeeds", time.Minute, time.Second, 2 * time.Second, nil},
	} {
		if got := nextDecideTimeout(c.timeout, c.took, c.err); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
