package partition

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Tier is a partition's part of tiered storage. It keeps the list of uploaded objects, removes the
// local files of the records in that list, and reads those records from object storage. It never
// changes object storage: package tier does that for the leader. Its methods are safe for
// concurrent use.
//
// A replica has two start offsets. The log start offset is replicated, and clients see it. The
// local start offset is where this replica's files begin, and is the only one that catch-up and
// repair use.
type Tier struct {
	p    *Partition
	list atomic.Pointer[objformat.List] // the applied one; nil while there is none
	// offloading is held while the local start moves.
	offloading sync.Mutex
	probing    atomic.Bool // a timer will run offload again
	missed     atomic.Bool // see Missed

	gap metadata.Gap // the offsets that the restore has skipped

	// hasOrigin says that the partition must first import records from object storage: those of another partition
	// (metadata.Origin), or those of an object list that its recovery has chosen (metadata.Import).
	hasOrigin    bool
	recoveryList string        // see RecoveryList
	imported     atomic.Bool   // tierState.imported
	restoring    atomic.Bool   // some records of the origin are not imported yet
	importer     atomic.Uint64 // the term in which this replica leads a restore without serving clients, or 0

	cut cutState
}

// Bucket connects a node's partitions to object storage. The functions must be quick.
type Bucket struct {
	Cache *objformat.Cache
	// Usable reports whether the bucket is reachable, and belongs to this cluster.
	Usable func() bool
	// Tight says that the disk is getting full.
	Tight func() bool
	// Restored is called when a restored partition begins to serve.
	Restored func()
	// RestoredAt is metadata.Image.RestoredAt. It may be nil.
	RestoredAt func(raftGroup uint64, now int64) int64
}

// Retention returns the retention that applies to the partition now. Restored records keep their timestamps, but their
// age counts from the restore. Otherwise the restore of an old backup would end with an empty topic.
func (t *Tier) Retention(cfg *TopicConfig, now time.Time) Retention {
	r := cfg.Retention()
	b := t.p.manager.cfg.Bucket
	if b == nil || b.RestoredAt == nil {
		return r
	}

	restoredAt := b.RestoredAt(t.p.raftGroup, now.UnixMilli())
	if restoredAt == 0 || now.UnixMilli()-restoredAt >= r.Age.Milliseconds() {
		return r
	}

	// Restored and new records together may need twice the usual space, and a full disk would stop all topics.
	if !cfg.Tiering.Offloads && b.Tight() {
		return r
	}
	r.Age = -1
	return r
}

// tierState is a part of the applied state.
type tierState struct {
	list     objformat.List
	imported bool // all records of the origin are here
}

var noList objformat.List

// Tier returns the partition's side of tiered storage.
func (p *parts) Tier() *Tier { return &p.tier }

// List returns the applied object list, which the caller must not change.
func (t *Tier) List() *objformat.List { return cmp.Or(t.list.Load(), &noList) }

// Folder returns the location of the partition's objects in the bucket.
func (t *Tier) Folder() objformat.Folder { return objformat.FolderOf(t.p.topicID, t.p.index) }

// Config returns the topic's present configuration.
func (t *Tier) Config() TopicConfig { return t.p.manager.topicConfig(t.p.topic) }

// Term returns the term in which this replica leads, also during a restore, or 0.
func (t *Tier) Term() uint64 { return cmp.Or(t.importer.Load(), t.p.leading.Load()) }

// publish copies the applied tierState to the fields that readers load without a lock. Partition.mu is held.
func (t *Tier) publish() {
	if l := t.p.applied.tier.list; l.Version != t.List().Version {
		t.list.Store(&l)
	}
	t.imported.Store(t.p.applied.tier.imported)
	t.restoring.Store(t.hasOrigin && !t.p.applied.tier.imported)
}

// Local runs f on the replica's log. f must not wait for anything but the disk.
func (t *Tier) Local(f func(l *segment.Log) error) error {
	if err := t.p.health.Refusal(); err != nil {
		return err
	}
	return t.p.health.Explain(t.p.store.With(f))
}

// LocalStart returns the first offset that this replica's files serve.
func (t *Tier) LocalStart() int64 { return max(t.p.logStart.Load(), t.p.health.Start()) }

// Saved returns the current object list, term and share group state, from which the partition can be restored.
func (t *Tier) Saved() objformat.Saved {
	p := t.p
	p.mu.Lock()
	defer p.mu.Unlock()
	return objformat.Saved{List: p.applied.tier.list, Term: p.applied.term, Shares: p.applied.encodedShares()}
}

// encodedShares returns the state of share groups, or nil if there has never been one.
func (s *state) encodedShares() []byte {
	if s.shares.Bytes() == 0 {
		return nil
	}
	return s.shares.Encode()
}

// ErrOvertaken says that a command was made for a state that has changed since.
var ErrOvertaken = errors.New("partition: the state was changed concurrently")

// Commit replaces the object list with next, if the list still has the version base and this replica leads in term.
// After an error the change may still be applied, until a different change has replaced the list.
func (t *Tier) Commit(ctx context.Context, term uint64, base int64, next objformat.List) error {
	encoded := next.Append(nil)
	if _, _, err := objformat.DecodeList(encoded); err != nil { // An undecodable list would fence all replicas.
		return err
	}
	err := t.propose(ctx, term, commandList, append(binary.AppendVarint(nil, base), encoded...))
	if err == nil && !bytes.Equal(t.List().Append(nil), encoded) {
		return ErrOvertaken
	}
	return err
}

// Trim moves the log start, whatever the topic's cleanup.policy. It waits for the end of a Cut.
func (t *Tier) Trim(ctx context.Context, start int64) error {
	return t.propose(ctx, uint64(start), commandLogStart, nil)
}

func (t *Tier) propose(ctx context.Context, arg uint64, kind commandKind, body []byte) error {
	r, done := t.p.raft(), make(chan error, 1)
	if r == nil {
		return multiraft.ErrStopped
	}
	r.Enqueue(&commandProposal{p: t.p, kind: kind, arg: int64(arg), body: body, done: func(err error) { done <- err }})
	outcome, err := clock.Recv(t.p.manager.cfg.Clock, ctx, done)
	return cmp.Or(err, outcome)
}

// applyList carries out a commandList.
func (t *Tier) applyList(e *raftpb.Entry) error {
	p, body := t.p, commandBody(e.Data)
	base, n := binary.Varint(body)
	next, _, err := objformat.DecodeList(body[max(n, 0):])
	if err != nil {
		return fmt.Errorf("%w: %w", errCommand, err)
	}
	p.commitState(e, nil, &command{change: func(st *state) {
		if st.tier.list.Version == base {
			st.tier.list = next
		}
		t.publish()
	}})
	if t.List().Serves() {
		p.logStart.Store(p.applied.start) // Until now, logStartOf may have derived the log start from the local files.
		p.manager.enqueue(p, taskOffload)
	}
	return nil
}

// logStartOf returns the log start of a replica with the adopted state st, whose files begin at local. The topic's
// tiering config is checked as well as the state, because the files may be newer than the state.
func (t *Tier) logStartOf(st *state, local int64) int64 {
	if st.tier.list.Serves() || t.Config().Tiering.Offloads {
		return max(st.start, t.p.logStart.Load())
	}
	return min(local, st.end)
}

// listed returns the offset below which a replica with this state needs no local files, because object storage serves
// the records.
func (s *state) listed() int64 {
	if s.tier.list.Mode != objformat.Tiered {
		return 0
	}
	return min(s.tier.list.End, s.end)
}

// offload drops local records that are in object storage, as far as local retention, a full disk or
// corruption requires. Their files are deleted after the next durable checkpoint. That checkpoint
// includes the object list, because the manager's step runs both offload and the flush.
func (t *Tier) offload() {
	p, b := t.p, t.p.manager.cfg.Bucket
	if t.List().Mode != objformat.Tiered || b == nil || !b.Usable() {
		return
	}
	cfg, now := t.Config().Tiering, clock.Expiry(p.manager.cfg.Clock)
	_ = p.store.With(func(l *segment.Log) error {
		start := int64(0)
		if cfg.Offloads && !cfg.Paused {
			start = p.server.Pinned(now, cfg.Local.Start(l, now))
		}
		for _, d := range p.health.Damage() {
			if d.From < t.List().End {
				start = max(start, d.To)
			}
		}
		if cfg.Offloads && b.Tight() {
			start = math.MaxInt64
		}
		t.offloading.Lock()
		defer t.offloading.Unlock()
		if list := t.List(); list.Mode == objformat.Tiered {
			l.SetStart(t.present(list, l.State().Start, min(start, list.End, p.highWatermark.Load())))
		}
		return nil
	})
	if p.health.Ineligible() {
		p.manager.enqueue(p, taskRepair)
	}
}

// probePause is how long offload waits for responses from object storage.
const probePause = 100 * time.Millisecond

// present returns the offset up to which the objects for [from, to) are known to exist. It does not
// block. The object list alone is no proof: objects may be deleted by hand, or lost with their
// bucket.
func (t *Tier) present(list *objformat.List, from, to int64) int64 {
	m := t.p.manager
	end, err := objformat.View{Cache: m.cfg.Bucket.Cache, Folder: t.Folder(), List: list}.Present(from, to)
	if _, coming := errors.AsType[*objformat.Pending](err); !coming {
		t.missed.CompareAndSwap(false, err != nil)
	} else if !t.probing.Swap(true) {
		m.cfg.Clock.AfterFunc(probePause, func() {
			t.probing.Store(false)
			m.enqueue(t.p, taskOffload)
		})
	}
	return end
}

// Missed reports whether a fetch or an offload has failed to find an object since the last call.
func (t *Tier) Missed() bool { return t.missed.Swap(false) }

// FinalStart returns the local start offset. ok says that offloading has stopped: the applied object list has the mode
// objformat.Closing and at least the given version, and no catch-up is running. From then on the local start offset
// advances only with the log start offset.
func (t *Tier) FinalStart(version int64) (start int64, ok bool) {
	t.offloading.Lock()
	defer t.offloading.Unlock()
	l := t.List()
	return t.LocalStart(), l.Mode == objformat.Closing && l.Version >= version && !t.p.stager.Busy()
}

// withTier adds the state's tierState to the result of an encoder, unless it is zero.
func (s *state) withTier(rest func() []byte) func() []byte {
	if s.tier.list.Version == 0 && !s.tier.imported {
		return rest
	}
	tail := s.tier.list.Append(nil)
	if s.tier.imported {
		tail = append(tail, 1)
	}
	return func() []byte { return extend(rest(), tail, stateVersionTier) }
}

// decodeTier reads the fields that stateVersionTier adds to the end of b.
func (s *state) decodeTier(b []byte) (rest []byte, version byte, err error) {
	rest, tail, version, err := splitExtension(b, stateVersionTier)
	if err != nil {
		return nil, 0, err
	}
	if s.tier.list, tail, err = objformat.DecodeList(tail); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", errState, err)
	}
	s.tier.imported = len(tail) > 0
	return rest, version, nil
}
