package integrity

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// These tests run the package on real logs in memory, and fake the partition, Raft and the network. Package partition
// has the tests with real Raft groups, restarts and power cuts.

const (
	// records is the length of each log. Each record is a batch and a block of its own, and all have the same size.
	records       = 10
	sourceTimeout = 3 * time.Second
)

var t0 = time.UnixMilli(1_700_000_000_000)

// raftGroup is a partition's replicas and the network between them. Replica ids begin at 1, and equal the node ids.
type raftGroup struct {
	t        *testing.T
	clock    *clock.Sim
	replicas []*fakeReplica
	leader   uint64
	inFlight []transport.Envelope
}

// fakeReplica implements Partition and Replica.
type fakeReplica struct {
	group *raftGroup
	id    uint64
	fs    *vfs.Mem
	log   *segment.Log
	node  Node

	health   *Health
	repairer *Repairer
	checker  *ConsistencyChecker

	// A test may set these fields.
	applied          Point
	down             bool // it neither runs nor receives messages
	copying, paused  bool
	savedIndex       uint64
	confIndex        uint64
	membersNotListed []uint64 // are in Raft's configuration, but not in the metadata

	// These fields record what the package has asked for.
	due         map[Step]bool // the steps that were scheduled without a delay
	ineligible  bool
	steppedDown bool
	saveWanted  bool
	requests    int // the requests for records that it has received
}

// logSpec describes the log with which a replica starts. The zero value is an intact log.
type logSpec struct {
	wrongValue byte // if it is not 0, the record at wrongOffset has this value
	cleaning   manifest.Cleaning
}

const wrongOffset = 4

// newRaftGroup returns a group with one replica for each spec. The first one leads.
func newRaftGroup(t *testing.T, specs ...logSpec) *raftGroup {
	g := &raftGroup{t: t, clock: clock.NewSim(t0), leader: 1}
	for i, spec := range specs {
		r := &fakeReplica{group: g, id: uint64(i + 1), fs: vfs.NewMem(1), due: map[Step]bool{}}
		g.replicas = append(g.replicas, r)
		r.open(spec)
	}
	return g
}

func (g *raftGroup) replica(id uint64) *fakeReplica { return g.replicas[id-1] }

func (g *raftGroup) check(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// batch returns the batch with one record at an offset.
func (g *raftGroup) batch(offset int64, value byte) []byte {
	b, err := record.NewBuilder().Add(t0.UnixMilli(), []byte{byte(offset)}, []byte{value}).Build()
	g.check(err)
	record.SetOffset(b, offset, 1)
	return b
}

// open opens the replica's log, and applies the records.
func (r *fakeReplica) open(spec logSpec) {
	g := r.group
	logger := slog.New(slog.DiscardHandler)
	env := segment.Env{Files: segment.NewFiles(r.fs, 16), Clock: g.clock, Logger: logger, NewID: rand.Uint64, Changed: func() {}}
	files := store.New(store.Config{FS: r.fs, Env: env, Dir: "/t/0.1", Seals: index.Geometry{BlockBytes: 1, PageEntries: 64}})

	m := files.Empty(0, 0)
	m.Cleaning = spec.cleaning
	gen, err := files.OpenLog(m, segment.Config{})
	g.check(err)
	files.Use(gen)
	r.log = gen.Log

	r.node = Node{Clock: g.clock, ChunkBytes: 1 << 10, SourceTimeout: sourceTimeout, Sessions: new(atomic.Uint64)}
	cfg := &Config{Node: &r.node, Partition: r, Store: files, Logger: logger, Topic: "t"}
	r.health = NewHealth(cfg)
	r.health.Follow(r.log)
	r.repairer = NewRepairer(cfg, r.health)
	r.checker = NewConsistencyChecker(cfg, r.health)

	for offset := range int64(records) {
		var value byte
		if offset == wrongOffset {
			value = spec.wrongValue
		}
		r.apply(g.batch(offset, value))
	}
}

func (r *fakeReplica) apply(batch []byte) {
	h, err := record.ParseHeader(batch)
	r.group.check(err)
	r.group.check(r.log.Append(batch, extent.Location{}, false))

	r.applied.Index++
	r.applied.End = h.LastOffset() + 1
	r.applied.Sum += record.Sum(h)
	r.checker.NoteApplied(r.applied)
}

// corrupt changes the last byte of the batch at an offset in the replica's first file, and lets a read find that.
func (r *fakeReplica) corrupt(offset int64) {
	r.corruptSilently(offset)
	if _, err := r.read(offset); err == nil {
		r.group.t.Fatalf("replica %d serves the corrupt offset %d", r.id, offset)
	}
}

func (r *fakeReplica) corruptSilently(offset int64) {
	g := r.group
	f, err := r.fs.OpenReadWrite(filepath.Join(r.log.Dir(), "00000000000000000000.log"))
	g.check(err)

	batchBytes := int64(len(g.batch(offset, 0)))
	_, err = f.WriteAt([]byte{0xff}, (offset+1)*batchBytes-1)
	g.check(err)
	g.check(f.Close())
}

// read returns the batch at an offset.
func (r *fakeReplica) read(offset int64) ([]byte, error) {
	b, _, err := r.health.Read(segment.Request{Offset: offset, Limit: offset + 1})
	return b, err
}

// wantIntact fails the test unless the replica has the right records, and may lead.
func (r *fakeReplica) wantIntact() {
	t := r.group.t
	t.Helper()
	if damage := r.health.Damage(); len(damage) > 0 || r.ineligible {
		t.Fatalf("replica %d: ineligible %v, damage %+v", r.id, r.ineligible, damage)
	}
	for offset := range int64(records) {
		got, err := r.read(offset)
		if err != nil || !bytes.Equal(got, r.group.batch(offset, 0)) {
			t.Fatalf("replica %d has the wrong batch at offset %d: %v", r.id, offset, err)
		}
	}
}

// scrub runs a whole pass of the scrubber.
func (r *fakeReplica) scrub() {
	pass := NewScrub(r.health, r.checker)
	for {
		out, err := pass.Step(1 << 20)
		r.group.check(err)
		if out.Done {
			return
		}
	}
}

// Send implements multiraft.Sender.
func (g *raftGroup) Send(_ int32, env transport.Envelope) { g.inFlight = append(g.inFlight, env) }

// settle delivers messages and runs the given steps when they are due, until nothing is left to do. No time passes.
func (g *raftGroup) settle(steps ...Step) {
	g.t.Helper()
	for range 10_000 {
		busy := len(g.inFlight) > 0
		g.deliver()

		for _, r := range g.replicas {
			for _, step := range steps {
				if r.due[step] && !r.down {
					r.run(step)
					busy = true
				}
			}
		}
		if !busy {
			return
		}
	}
	g.t.Fatal("the replicas never become idle")
}

// wait lets time pass, and then runs a step on each replica, as the step's timer would.
func (g *raftGroup) wait(d time.Duration, step Step) {
	g.t.Helper()
	g.clock.Advance(d)
	for _, r := range g.replicas {
		r.due[step] = true
	}
	g.settle(step)
}

func (r *fakeReplica) run(step Step) {
	r.due[step] = false
	var more bool
	if step == Repair {
		more = r.repairer.Step()
	} else {
		more = r.checker.Step()
	}
	r.due[step] = r.due[step] || more
}

func (g *raftGroup) deliver() {
	messages := g.inFlight
	g.inFlight = nil
	for _, env := range messages {
		sender := g.replica(env.From)
		receiver := g.replica(env.To)
		switch {
		case receiver.down:
			continue
		case env.Kind == transport.KindProof:
			receiver.checker.Receive(env.Body, receiver.peer(sender.id))
		default:
			chunk := receiver.serve(env.Body)
			kept := sender.repairer.Receive(chunk, sender.peer(receiver.id))
			sender.due[Repair] = sender.due[Repair] || kept
		}
	}
}

// serve responds to a request for records with a chunk of one batch.
func (r *fakeReplica) serve(body []byte) catchup.Chunk {
	request, err := catchup.DecodeRequest(body)
	r.group.check(err)
	r.requests++

	chunk := catchup.Chunk{Status: catchup.Unavailable, Session: request.Session, From: request.From}
	batch, err := r.read(request.From)
	if err == nil && r.health.Refusal() == nil {
		chunk.Status = catchup.OK
		chunk.Batches = batch
		chunk.End = request.From + 1
		chunk.Horizon = r.log.State().Horizon
	}
	return chunk
}

func (r *fakeReplica) peer(id uint64) multiraft.Peer {
	return multiraft.NewPeer(int32(id), 1, r.id, id, r.group)
}

const term = 1

func (r *fakeReplica) Leading() uint64 {
	if r.group.leader == r.id {
		return term
	}
	return 0
}

func (r *fakeReplica) LogStart() int64               { return r.log.State().Start }
func (r *fakeReplica) HighWatermark() int64          { return r.log.State().End }
func (r *fakeReplica) SavedIndex() uint64            { return r.savedIndex }
func (r *fakeReplica) SaveDurably()                  { r.saveWanted = true }
func (r *fakeReplica) Copying() bool                 { return r.copying }
func (r *fakeReplica) CompactionPaused() bool        { return r.paused }
func (r *fakeReplica) Fenced() bool                  { return false }
func (r *fakeReplica) Raft() Replica                 { return r }
func (r *fakeReplica) Applied(f func(at *Point))     { f(&r.applied) }
func (r *fakeReplica) MarkDirty()                    {}
func (r *fakeReplica) WakeAll()                      {}
func (r *fakeReplica) ID() uint64                    { return r.id }
func (r *fakeReplica) SetIneligible(ineligible bool) { r.ineligible = ineligible }
func (r *fakeReplica) StepDown()                     { r.steppedDown = true }

func (r *fakeReplica) StorageFailed(op string, err error) error {
	r.group.t.Errorf("replica %d: %s: %v", r.id, op, err)
	return err
}

func (r *fakeReplica) Schedule(step Step, d time.Duration) {
	if d == 0 {
		r.due[step] = true
	}
}

func (r *fakeReplica) Status() multiraft.Status {
	return multiraft.Status{Term: term, Leader: r.group.leader, ConfIndex: r.confIndex}
}

func (r *fakeReplica) Peers() (peers []multiraft.Peer) {
	for _, other := range r.group.replicas {
		if other != r {
			peers = append(peers, r.peer(other.id))
		}
	}
	return peers
}

func (r *fakeReplica) MemberIDs() []uint64 {
	ids := slices.Clone(r.membersNotListed)
	for _, other := range r.group.replicas {
		ids = append(ids, other.id)
	}
	return ids
}
