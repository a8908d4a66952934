package worker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Acks collects the outcome of a client's acknowledgements.
type Acks struct {
	// failed is the error of an acknowledgement that the user has not heard of yet.
	failed atomic.Pointer[error]
}

// Flush sends the pending acknowledgements, and returns an error if any has failed.
func (a *Acks) Flush(ctx context.Context, cl *kgo.Client) error {
	err := cl.FlushAcks(ctx)
	if failed := a.failed.Swap(nil); failed != nil {
		return *failed
	}
	return err
}

// shareFetchWait is how long a broker holds a member's fetch if it has no records.
const shareFetchWait = 50 * time.Millisecond

// MemberOptions configures a client that joins the share group, and acquires up to most records at once.
func MemberOptions(group string, topics []string, most int32, acks *Acks) []kgo.Opt {
	// A record that is acquired but not printed uses up a delivery attempt, so nothing is prefetched. The client then
	// fetches from one node at a time, and must not wait long on a node that has no records.
	return []kgo.Opt{
		kgo.ShareGroup(group), kgo.ConsumeTopics(topics...), kgo.ShareMaxRecords(most), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(shareFetchWait), kgo.ClientID(adminapi.WorkerClient),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				acks.failed.Store(&err)
			}
		})}
}
