package fetch

import (
	"time"
	"weak"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// A session parks a partition about which it has nothing more to tell the client: the client is at its end, and knows its
// offsets. Fetches do not look at parked partitions. A partition is unparked when its response may have become another:
//
//   - Its replica has changed, which the partition's watch reports. During a wait it then joins the fetch's reads.
//   - A request names it.
//   - A request has other premises than the last one. That unparks all partitions.
//   - The permissions change during a wait. All partitions then join the fetch's reads.
//   - The time for a recheck has come. At the start of a fetch that unparks all partitions too, and later in it those
//     that a follower serves.
//
// A session remembers no result, permit or replica, so an unparked partition is resolved and authorized like any other.
// Partitions with an error are never parked, nor are those for which each fetch must ask another node.

const (
	// recheckInterval lets the audit log go on naming the idle topics that a client reads, which it does once a minute.
	recheckInterval = 20 * time.Second
	// routeRecheckInterval applies where gossip decides which replica serves a client, because no watch reports that: to
	// consumers that name a rack, and in proxy mode.
	routeRecheckInterval = time.Second
)

// premises has everything that the response for a partition depends on, apart from its replica, its part of the request
// and gossip. Quotas and size limits do not matter where there are no records.
type premises struct {
	// The pointers are weak, so that abandoned sessions do not keep old metadata in memory.
	image  weak.Pointer[metadata.Image]
	policy weak.Pointer[auth.Policy]
	caller weak.Pointer[access.Caller]

	client    clientTraits
	recheckAt time.Time
}

// clientTraits are the premises that are compared by value.
type clientTraits struct {
	mode                         request.ListenerConfig
	locality                     locality
	hasRack, committed, fromPeer bool
}

// renew reports whether the premises of a fetch differ from p, or a recheck is due. If so, it stores them in p.
func (p *premises) renew(op *fetchOp) (renewed bool) {
	rc := op.rc
	client := clientTraits{
		mode: rc.Mode, locality: op.locality, hasRack: op.req.Rack != "", committed: op.committed, fromPeer: rc.FromPeer,
	}

	sameAccess := p.policy.Value() == rc.Policy && p.caller.Value() == rc.Who
	if p.image.Value() == op.image && sameAccess && p.client == client && rc.Received.Before(p.recheckAt) {
		return false
	}

	interval := recheckInterval
	if client.hasRack || client.mode.ProxyMode {
		interval = routeRecheckInterval
	}
	*p = premises{
		image: weak.Make(op.image), policy: weak.Make(rc.Policy), caller: weak.Make(rc.Who),
		client: client, recheckAt: rc.Received.Add(interval),
	}
	return true
}

// recheckFollowers adds the reads of the parked partitions that a follower serves, if the time for a recheck has come since
// the fetch began. No watch reports that a follower has fallen behind.
func (op *fetchOp) recheckFollowers() {
	if op.rechecked || !op.hasParked() || op.env.Clock.Now().Before(op.session.premises.recheckAt) {
		return
	}
	op.rechecked = true

	for _, part := range op.session.parked() {
		if part.followed {
			op.join(part)
		}
	}
}

// mayPark reports whether a fetch that is answered has nothing more to tell about a read until its replica changes.
func (op *fetchOp) mayPark(r *fetchRead) bool {
	needsConfirmation := r.followed && op.standsIn()
	return op.caughtUpWith(r) && r.size() == 0 && !needsConfirmation
}

// caughtUpWith reports whether the last look at a local replica has found nothing that the client must read or act on.
func (op *fetchOp) caughtUpWith(r *fetchRead) bool {
	if r.local == nil || !r.current || r.unchecked || r.err != nil || r.result.Diverging != nil || r.redirected() {
		return false
	}

	end := r.result.HighWatermark
	if op.committed {
		end = r.result.LastStable
	}
	return r.part.offset >= end && r.part.offset <= r.result.HighWatermark
}

// join unparks a partition during a fetch, and adds its read. The local replica was serving it when the fetch began.
func (op *fetchOp) join(part *fetchPart) {
	part.parked = false

	r := op.addRead(part)
	exists := op.findPartition(r) != nil
	if !exists {
		return
	}

	local, ok := op.env.Partitions.Replica(r.raftGroup)
	if !ok {
		op.failed(r, multiraft.ErrStopped)
		return
	}

	r.local = local
	r.confirmed = true
	r.caughtUp = true
}

// joinAll adds the reads of all parked partitions.
func (op *fetchOp) joinAll() {
	if op.session == nil {
		return
	}
	for _, part := range op.session.parked() {
		op.join(part)
	}
}

// hasParked reports whether the fetch has partitions apart from its reads.
func (op *fetchOp) hasParked() bool {
	return op.session != nil && len(op.session.parts) > len(op.reads)
}
