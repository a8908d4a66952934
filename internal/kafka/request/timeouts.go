package request

import "time"

// This file has the timeouts and sizes that several kinds of requests have in common.

// ReachWait is how long a request waits until this node knows and reaches the node that must answer it,
// and ReachPause is the time between two attempts. In proxy mode the client has no other way to that
// node, and would pause longer after each error.
const (
	ReachWait  = 3 * time.Second
	ReachPause = 50 * time.Millisecond
)

// CallTimeout bounds one call between a coordinator and the leader of a partition. The node that was called may hang,
// while another node has taken over its role. The calls are idempotent.
const CallTimeout = 3 * time.Second

// RemoteGrace is the time allowed for a call to another node in addition to the long poll that the call requests.
const RemoteGrace = 5 * time.Second

// ConfirmTimeout bounds how long one read of all partitions waits for quorums. It is below
// RemoteGrace, so that a forwarded fetch with very many such partitions is answered in time.
const ConfirmTimeout = 3 * time.Second

// ErrorPause bounds the remaining wait of a fetch that would report the same error as the previous fetch. The wait is
// short because this node may not notice when the cause of the error ends.
const ErrorPause = 250 * time.Millisecond

// FetchMemoryTimeout is how long a fetch waits for the memory of a large batch. It is then answered without that batch.
const FetchMemoryTimeout = 5 * time.Second

// UsualBatchBytes is a little more than the largest batch that a topic takes by default.
const UsualBatchBytes = 1<<20 + 64<<10
