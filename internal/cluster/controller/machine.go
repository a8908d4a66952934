package controller

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Defaults of MachineConfig.
const (
	defaultCheckpointEntries = 1000
	defaultCheckpointBytes   = 1 << 20
)

// Checkpointer stores checkpoints in the write-ahead log: *multiraft.Replica.
type Checkpointer interface {
	// Checkpoint stores state, which contains everything up to the entry (index, term). It does not
	// block. The caller must not change state afterwards.
	Checkpoint(index, term uint64, state []byte)
	// CheckpointSynced is like Checkpoint, but calls done with nil once the checkpoint is durable, so that a restart
	// begins at this checkpoint or a later one.
	CheckpointSynced(index, term uint64, state []byte, done func(error))
}

// MachineConfig configures a StateMachine. Zero selects the default of a limit.
type MachineConfig struct {
	Logger *slog.Logger
	// Clock is the clock of Await. Nil selects the system's.
	Clock clock.Clock
	// CheckpointEntries and CheckpointBytes say after how many entries, or bytes of entries, a checkpoint is stored.
	// The byte threshold is raised to twice the size of the image if that is larger.
	CheckpointEntries int
	CheckpointBytes   int
}

// StateMachine is the multiraft.StateMachine of the metadata group: it applies commands to the
// cluster image, and publishes each new image. It decides nothing; the Controller does that before
// it proposes.
//
// Image, Watch, CheckpointNow and Save may be called concurrently with everything else.
type StateMachine struct {
	cfg   MachineConfig
	state atomic.Pointer[applied]

	// encode guards the encoding of checkpoints and snapshots.
	encode struct {
		sync.Mutex
		img   *metadata.Image
		bytes []byte // img, encoded
	}
	// size estimates the bytes of the encoded image: the size of the last encoding plus the entries applied since.
	size atomic.Int64
	// checkpointed is the index of the last checkpoint, and sinceBytes the bytes applied since.
	checkpointed atomic.Uint64
	sinceBytes   atomic.Int64
	checkpoints  atomic.Pointer[Checkpointer]

	proposals struct {
		sync.Mutex
		seed    uint64 // a random number; a proposal's id is seed + next
		next    uint64
		pending map[uint64]*proposal // by id
	}
	watches watchers
}

// applied is an image, together with the index and term of the last entry that was applied to it.
type applied struct {
	index, term uint64
	img         *metadata.Image
}

// NewStateMachine returns a state machine that starts from a checkpoint, or from the first image of
// a new cluster. A replica that joins starts empty, with index and term 0 and a nil state. The
// error is a *CorruptError.
func NewStateMachine(cfg MachineConfig, index, term uint64, state []byte) (*StateMachine, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	defaults.Set(&cfg.CheckpointEntries, defaultCheckpointEntries)
	defaults.Set(&cfg.CheckpointBytes, defaultCheckpointBytes)
	if cfg.Clock == nil {
		cfg.Clock = clock.System{}
	}

	var seed [8]byte
	if _, err := io.ReadFull(rand.Reader, seed[:]); err != nil {
		return nil, fmt.Errorf("random numbers: %w", err)
	}
	img, err := checkpointImage(index, state)
	if err != nil {
		return nil, err
	}

	s := &StateMachine{cfg: cfg}
	s.proposals.pending = map[uint64]*proposal{}
	s.proposals.seed = binary.BigEndian.Uint64(seed[:])
	s.size.Store(int64(len(state)))
	s.checkpointed.Store(index)
	s.state.Store(&applied{index: index, term: term, img: img})
	return s, nil
}

// checkpointImage decodes the state of the checkpoint at index. A replica without a checkpoint gets the empty image.
func checkpointImage(index uint64, state []byte) (*metadata.Image, error) {
	if index == 0 && len(state) == 0 {
		return metadata.Empty(), nil
	}

	img, err := DecodeImage(state)
	if err != nil {
		return nil, err
	}
	if img.Index > index {
		reason := fmt.Sprintf("the checkpoint's image is of index %d, later than the checkpoint", img.Index)
		return nil, &CorruptError{What: "image", Index: index, Reason: reason}
	}
	return img, nil
}

// Bind sets where checkpoints are stored. Until then there are none.
func (s *StateMachine) Bind(c Checkpointer) { s.checkpoints.Store(&c) }

// Image returns the current image, never nil. It implements metadata.Source.
func (s *StateMachine) Image() *metadata.Image { return s.state.Load().img }

// Applied returns the index and term of the last entry that was applied.
func (s *StateMachine) Applied() (index, term uint64) {
	st := s.state.Load()
	return st.index, st.term
}

// proposal is a batch that was proposed. It implements multiraft.Proposal.
type proposal struct {
	machine *StateMachine
	id      uint64
	data    []byte
	done    func(error)
	outcome error // set by Apply before Done reads it; guarded by machine.proposals
}

// newProposal returns a proposal of batch. done is called with nil if the batch was applied, with
// an error that matches errStale or an *Error if it was rejected when it was applied, and otherwise
// with multiraft's error.
func (s *StateMachine) newProposal(batch *controllerpb.Batch, done func(error)) (*proposal, error) {
	p := &proposal{machine: s, done: done}
	s.proposals.Lock()
	s.proposals.next++
	p.id = s.proposals.seed + s.proposals.next
	s.proposals.Unlock()

	batch.Proposal = p.id
	data, err := encodeFrame(magicBatch, batch)
	if err != nil {
		return nil, err
	}
	p.data = data

	// Apply finds the proposal by the id in the batch, and stores the outcome in it.
	s.proposals.Lock()
	s.proposals.pending[p.id] = p
	s.proposals.Unlock()
	return p, nil
}

// Size implements multiraft.Proposal.
func (p *proposal) Size() int { return len(p.data) }

// Done implements multiraft.Proposal.
func (p *proposal) Done(err error) {
	s := p.machine
	s.proposals.Lock()
	delete(s.proposals.pending, p.id)
	if err == nil {
		err = p.outcome
	}
	s.proposals.Unlock()

	p.done(err)
}

// errForeign rejects proposals that do not come from the controller.
var errForeign = errors.New("the metadata group takes proposals of its controller only")

// Prepare implements multiraft.StateMachine. It keeps no state, so that Abort has nothing to undo:
// the controller has decided the batch, and replicas reject it if their state is not the one that
// it was decided for (Batch.base_index).
func (s *StateMachine) Prepare(_ uint64, props []multiraft.Proposal, _ int) (data []byte, bound []multiraft.Proposal, taken int) {
	for i, p := range props {
		if own, ok := p.(*proposal); ok && own.machine == s {
			return own.data, props[i : i+1], i + 1
		}
		p.Done(errForeign)
	}
	return nil, nil, len(props)
}

// Abort implements multiraft.StateMachine.
func (s *StateMachine) Abort() {}

// LeaderReady implements multiraft.StateMachine. The controller reads the replica's Status.
func (s *StateMachine) LeaderReady(uint64) { s.watches.leadershipChanged() }

// LeaderLost implements multiraft.StateMachine.
func (s *StateMachine) LeaderLost(uint64) { s.watches.leadershipChanged() }

// Apply implements multiraft.StateMachine. It publishes one image for all of entries.
func (s *StateMachine) Apply(entries []*raftpb.Entry) error {
	if len(entries) == 0 {
		return nil
	}

	st := s.state.Load()
	b := metadata.NewBuilder(st.img)
	next := &applied{index: st.index, term: st.term}
	for i := range entries {
		e := entries[i]
		if e.GetIndex() != next.index+1 {
			return &CorruptError{What: "command", Index: e.GetIndex(), Reason: fmt.Sprintf("follows index %d", next.index)}
		}
		if e.GetType() == raftpb.EntryNormal && len(e.Data) > 0 {
			if err := s.applyEntry(b, e); err != nil {
				return err
			}
			s.sinceBytes.Add(int64(len(e.Data)))
			s.size.Add(int64(len(e.Data)))
		}
		next.index = e.GetIndex()
		next.term = e.GetTerm()
	}

	next.img = b.Build()
	s.publish(next)
	s.checkpointIfDue()
	return nil
}

// applyEntry applies the batch in e to b. If this node has proposed the batch, it stores the outcome in the proposal.
// An error means that the replica must stop.
func (s *StateMachine) applyEntry(b *metadata.Builder, e *raftpb.Entry) error {
	var batch controllerpb.Batch
	if err := decodeFrame(magicBatch, "command", e.Data, &batch); err != nil {
		var ce *CorruptError
		if errors.As(err, &ce) {
			ce.Index = e.GetIndex()
		}
		return err
	}

	rejection, corruption := applyBatch(b, e.GetIndex(), &batch)
	if corruption != nil {
		return corruption
	}
	if rejection != nil {
		s.cfg.Logger.Debug("metadata command refused", "index", e.GetIndex(), "term", e.GetTerm(), "reason", rejection)
	}

	s.proposals.Lock()
	if p := s.proposals.pending[batch.Proposal]; p != nil {
		p.outcome = rejection
	}
	s.proposals.Unlock()
	return nil
}

// publish makes next the current state, and calls the watchers if it has a new image.
func (s *StateMachine) publish(next *applied) {
	old := s.state.Swap(next)
	if old.img != next.img {
		s.watches.publish(next.img)
	}
}

// Snapshot implements multiraft.StateMachine. It returns the whole image.
func (s *StateMachine) Snapshot() (index, term uint64, data []byte, err error) {
	st := s.state.Load()
	data, err = s.encoded(st.img)
	return st.index, st.term, data, err
}

// encoded returns the encoded image, which the caller must not change. It keeps the bytes of the
// last image.
func (s *StateMachine) encoded(img *metadata.Image) ([]byte, error) {
	s.encode.Lock()
	defer s.encode.Unlock()
	if s.encode.img == img {
		return s.encode.bytes, nil
	}

	before := s.size.Load()
	b, err := EncodeImage(img)
	if err != nil {
		return nil, err
	}

	s.size.Add(int64(len(b)) - before)
	s.encode.img = img
	s.encode.bytes = b
	return b, nil
}

// exceeds reports whether the encoded image has more than limit bytes. It encodes the image only if
// the estimate is above the limit.
func (s *StateMachine) exceeds(limit int) bool {
	if s.size.Load() <= int64(limit) {
		return false
	}
	b, _ := s.encoded(s.Image()) // CheckpointNow logs the error if the image can't be encoded.
	return len(b) > limit
}

// Stage implements multiraft.StateMachine. There is nothing to fetch, because the snapshot contains the whole image.
// Stage only validates the snapshot, while it can still be rejected.
func (s *StateMachine) Stage(snap *raftpb.Snapshot, _ multiraft.Peer, done func(error)) {
	_, err := DecodeImage(snap.Data)
	done(err)
}

// Install implements multiraft.StateMachine.
func (s *StateMachine) Install(snap *raftpb.Snapshot) error {
	img, err := DecodeImage(snap.Data)
	if err != nil {
		return err
	}

	old := s.state.Load()
	if snap.GetMetadata().GetIndex() < old.index || img.Index < old.img.Index {
		reason := fmt.Sprintf("the snapshot is older than the state, which is at %d", old.index)
		return &CorruptError{What: "image", Index: snap.GetMetadata().GetIndex(), Reason: reason}
	}

	img.Users = img.Users.Succeeding(old.img.Users)
	s.checkpointed.Store(snap.GetMetadata().GetIndex())
	s.sinceBytes.Store(0)
	s.size.Store(int64(len(snap.Data)))
	s.publish(&applied{index: snap.GetMetadata().GetIndex(), term: snap.GetMetadata().GetTerm(), img: img})
	return nil
}

// Receive implements multiraft.StateMachine. The metadata group has no messages of its own.
func (s *StateMachine) Receive(transport.Envelope, multiraft.Peer) {}

// Close implements multiraft.StateMachine. The last image remains available.
func (s *StateMachine) Close() error { return nil }

func (s *StateMachine) checkpointIfDue() {
	if s.checkpointDue() {
		s.CheckpointNow()
	}
}

// checkpointDue reports whether the entries since the last checkpoint have reached a threshold of MachineConfig.
func (s *StateMachine) checkpointDue() bool {
	entries := s.state.Load().index - s.checkpointed.Load()
	bytes := s.sinceBytes.Load()
	if int64(entries) >= int64(s.cfg.CheckpointEntries) {
		return true
	}
	if bytes < int64(s.cfg.CheckpointBytes) {
		return false
	}

	s.encode.Lock()
	imageBytes := len(s.encode.bytes)
	s.encode.Unlock()
	return bytes >= 2*int64(imageBytes)
}

// CheckpointNow stores a checkpoint of the applied state, unless nothing was applied since the last
// one. The node calls it before it stops, and when the write-ahead log needs a checkpoint of this
// group to free space.
func (s *StateMachine) CheckpointNow() {
	checkpointer := s.checkpoints.Load()
	st := s.state.Load()
	if checkpointer == nil || st.index <= s.checkpointed.Load() {
		return
	}

	s.checkpointed.Store(st.index)
	s.sinceBytes.Store(0)
	data, err := s.encoded(st.img)
	if err != nil {
		s.cfg.Logger.Error("metadata checkpoint failed", "index", st.index, "error", err)
		return
	}
	(*checkpointer).Checkpoint(st.index, st.term, data)
}

// Save waits until the current image or a later one is durably checkpointed, and returns the index of that image.
// Bind must have been called.
func (s *StateMachine) Save(ctx context.Context) (index uint64, err error) {
	for {
		st := s.state.Load()
		data, err := s.encoded(st.img)
		if err != nil {
			return 0, err
		}

		done := make(chan error, 1)
		(*s.checkpoints.Load()).CheckpointSynced(st.index, st.term, data, func(err error) { done <- err })
		checkpointErr, ctxErr := clock.Recv(s.cfg.Clock, ctx, done)
		switch {
		case ctxErr != nil:
			return 0, ctxErr
		case checkpointErr == nil:
			return st.img.Index, nil
		case s.state.Load() == st:
			return 0, checkpointErr
		}
		// The state has advanced, so a later checkpoint or a snapshot may have overtaken this one. Try again.
	}
}
