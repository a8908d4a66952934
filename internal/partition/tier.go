package partition

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/reader"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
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
	tierEnv
	// offloading is held while the local start moves.
	offloading sync.Mutex
	probing    atomic.Bool // a timer will run offload again
	missed     atomic.Bool // see Missed

	gap metadata.Gap // the offsets that the restore has skipped

	// hasOrigin says that the partition must first import records from object storage: those of another partition
	// (metadata.Origin), or those of an object list that its recovery has chosen (metadata.Import).
	hasOrigin    bool
	recoveryList string // see RecoveryList
}

// tierEnv is what a Tier needs of its partition and its node.
type tierEnv struct {
	raftGroup uint64
	folder    objformat.Folder
	bucket    *Bucket // nil on a node without object storage
	clock     clock.Clock

	machine *state.Machine
	offsets *state.Offsets
	role    *role.Role
	store   *store.Store
	reader  *reader.Reader
	health  *integrity.Health

	config   func() TopicConfig
	writable func() error                           // see ManagerConfig.Writable
	enqueue  func(task)                             // schedules background work
	pinned   func(now time.Time, start int64) int64 // see catchup.Server.Pinned
	copying  func() bool                            // whether this replica catches up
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
	b := t.bucket
	if b == nil || b.RestoredAt == nil {
		return r
	}

	restoredAt := b.RestoredAt(t.raftGroup, now.UnixMilli())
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

// Tier returns the partition's side of tiered storage.
func (p *parts) Tier() *Tier { return &p.tier }

// List returns the applied object list, which the caller must not change.
func (t *Tier) List() *objformat.List { return t.machine.List() }

// Folder returns the location of the partition's objects in the bucket.
func (t *Tier) Folder() objformat.Folder { return t.folder }

// Config returns the topic's present configuration.
func (t *Tier) Config() TopicConfig { return t.config() }

// Term returns the term in which this replica leads, also during a restore, or 0.
func (t *Tier) Term() uint64 { return cmp.Or(t.machine.Importing(), t.machine.Leading()) }

// Local runs f on the replica's log. f must not wait for anything but the disk.
func (t *Tier) Local(f func(l *segment.Log) error) error {
	if err := t.health.Refusal(); err != nil {
		return err
	}
	return t.health.Explain(t.store.With(f))
}

// LocalStart returns the first offset that this replica's files serve.
func (t *Tier) LocalStart() int64 { return max(t.offsets.LogStart(), t.health.Start()) }

// Saved returns the current object list, term and share group state, from which the partition can be restored.
func (t *Tier) Saved() objformat.Saved { return t.machine.Saved() }

// ErrOvertaken says that a command was made for a state that has changed since.
var ErrOvertaken = state.ErrOvertaken

// Commit replaces the object list with next, if the list still has the version base and this replica leads in term.
// After an error the change may still be applied, until a different change has replaced the list.
func (t *Tier) Commit(ctx context.Context, term uint64, base int64, next objformat.List) error {
	encoded := next.Append(nil)
	if _, _, err := objformat.DecodeList(encoded); err != nil { // An undecodable list would fence all replicas.
		return err
	}
	err := t.propose(ctx, term, state.CommandList, state.ListBody(base, encoded))
	if err == nil && !bytes.Equal(t.List().Append(nil), encoded) {
		return ErrOvertaken
	}
	return err
}

// Trim moves the log start, whatever the topic's cleanup.policy. It waits for the end of a Cut.
func (t *Tier) Trim(ctx context.Context, start int64) error {
	return t.propose(ctx, uint64(start), state.CommandLogStart, nil)
}

func (t *Tier) propose(ctx context.Context, arg uint64, kind state.CommandKind, body []byte) error {
	r, done := t.role.Raft(), make(chan error, 1)
	if r == nil {
		return multiraft.ErrStopped
	}
	respond := func(err error) { done <- err }
	t.role.Enqueue(r, &state.CommandProposal{Kind: kind, Arg: int64(arg), Body: body, Respond: respond})
	outcome, err := clock.Recv(t.clock, ctx, done)
	return cmp.Or(err, outcome)
}

// applyList carries out a state.CommandList.
func (t *Tier) applyList(e *raftpb.Entry) error {
	if err := t.machine.ApplyList(e); err != nil {
		return err
	}
	if t.List().Serves() {
		t.enqueue(taskOffload)
	}
	return nil
}

// logStartOf returns the log start of a replica with the adopted state st, whose files begin at local. The topic's
// tiering config is checked as well as the state, because the files may be newer than the state.
func (t *Tier) logStartOf(st *state.State, local int64) int64 {
	if st.ServesFromBucket() || t.Config().Tiering.Offloads {
		return max(st.Start, t.offsets.LogStart())
	}
	return min(local, st.End)
}

// offload drops local records that are in object storage, as far as local retention, a full disk or
// corruption requires. Their files are deleted after the next durable checkpoint. That checkpoint
// includes the object list, because the manager's step runs both offload and the flush.
func (t *Tier) offload() {
	b := t.bucket
	if t.List().Mode != objformat.Tiered || b == nil || !b.Usable() {
		return
	}
	cfg, now := t.Config().Tiering, clock.Expiry(t.clock)
	_ = t.store.With(func(l *segment.Log) error {
		start := int64(0)
		if cfg.Offloads && !cfg.Paused {
			start = t.pinned(now, cfg.Local.Start(l, now))
		}
		for _, d := range t.health.Damage() {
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
			l.SetStart(t.present(list, l.State().Start, min(start, list.End, t.offsets.HighWatermark())))
		}
		return nil
	})
	if t.health.Ineligible() {
		t.enqueue(taskRepair)
	}
}

// probePause is how long offload waits for responses from object storage.
const probePause = 100 * time.Millisecond

// present returns the offset up to which the objects for [from, to) are known to exist. It does not
// block. The object list alone is no proof: objects may be deleted by hand, or lost with their
// bucket.
func (t *Tier) present(list *objformat.List, from, to int64) int64 {
	end, err := objformat.View{Cache: t.bucket.Cache, Folder: t.Folder(), List: list}.Present(from, to)
	if _, coming := errors.AsType[*objformat.Pending](err); !coming {
		t.missed.CompareAndSwap(false, err != nil)
	} else if !t.probing.Swap(true) {
		t.clock.AfterFunc(probePause, func() {
			t.probing.Store(false)
			t.enqueue(taskOffload)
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
	return t.LocalStart(), l.Mode == objformat.Closing && l.Version >= version && !t.copying()
}
