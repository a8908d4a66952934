package followers

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// stagingInterval is how often, in ticks, a follower reports that it is still fetching a snapshot.
const stagingInterval = 5

// CatchUp is the follower's side of what a Tracker does: the snapshot that it fetches or installs, and the allowance
// for which it was asked. It sends its answers to the leader that has asked. Only the replica's shard uses it.
type CatchUp struct {
	// Invariant: only this attempt is reported. The leader would apply a report about an earlier one to the newer
	// snapshot and end that attempt. It would then offer yet another snapshot, for as long as there are writes.
	fetching   *Attempt
	installing bool

	askedBy roster.Peer
	wanted  int64 // the bytes of the allowance, or 0
}

// Attempt is the fetch of one snapshot.
type Attempt struct {
	Offer *raftpb.Message // the leader's MsgSnap
	from  roster.Peer
}

// Report tells the leader how far the attempt is.
func (a *Attempt) Report(report Report) { a.from.Send(transport.KindSnapStatus, []byte{byte(report)}) }

// Begin returns the attempt to fetch an offered snapshot, which replaces the one under way. It returns nil if the offer
// is to be ignored.
func (c *CatchUp) Begin(offer *raftpb.Message, from roster.Peer) *Attempt {
	if c.installing {
		return nil // once the earlier snapshot is installed, raft tells the leader how far this follower is
	}

	a := c.fetching
	beingFetched := a != nil && a.from.Replica == offer.GetFrom() && snapshotIndex(a.Offer) >= snapshotIndex(offer)
	if beingFetched {
		return nil
	}

	c.fetching = &Attempt{Offer: offer, from: from}
	return c.fetching
}

func snapshotIndex(offer *raftpb.Message) uint64 { return offer.Snapshot.GetMetadata().GetIndex() }

// End ends an attempt, whose outcome the caller then reports. It returns false if a newer one has replaced it.
func (c *CatchUp) End(a *Attempt) (current bool) {
	if c.fetching != a {
		return false
	}

	c.fetching = nil
	return true
}

// Tick tells the leader now and then that the snapshot is still being fetched.
func (c *CatchUp) Tick(now uint64) {
	if c.fetching != nil && now%stagingInterval == 0 {
		c.fetching.Report(Fetching)
	}
}

// SetInstalling says that a snapshot begins or has ceased to be written to log and state.
func (c *CatchUp) SetInstalling(installing bool) { c.installing = installing }

// Installing says whether a snapshot is being written to log and state. The replica takes no Ready meanwhile.
func (c *CatchUp) Installing() bool { return c.installing }

// Copying says whether a snapshot is being fetched or installed.
func (c *CatchUp) Copying() bool { return c.fetching != nil || c.installing }

// Busy says whether the leader waits for this follower.
func (c *CatchUp) Busy() bool { return c.Copying() || c.wanted > 0 }

// Asked records a request for an allowance, which replaces an earlier one.
func (c *CatchUp) Asked(by roster.Peer, bytes int64) {
	c.askedBy = by
	c.wanted = bytes
}

// Wanted returns the bytes for which the leader has asked, or 0.
func (c *CatchUp) Wanted() int64 { return c.wanted }

// Grant answers the request, perhaps with fewer bytes than it wanted.
func (c *CatchUp) Grant(bytes int64) {
	c.askedBy.Send(transport.KindAllowance, AllowanceMessage{Kind: Give, Bytes: bytes}.Encode())
	c.wanted = 0
}
