package tier

import (
	"context"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// maxCorrupt bounds Service.corrupt.
const maxCorrupt = 1024

// Repair asks a replica of a Raft group to upload a corrupt or missing object again.
type Repair struct {
	Group  uint64
	Object objformat.Object
}

// RepairOutcome answers a Repair.
type RepairOutcome int

const (
	// RepairUnknown accompanies an error.
	RepairUnknown RepairOutcome = iota
	// Repaired says that the object has been overwritten with its original bytes.
	Repaired
	// NotReproducible says that the replica's files no longer give those bytes.
	NotReproducible
)

// AskToRepair sends a Repair to a node, which may be this one. The node answers after its upload, which may be
// throttled, so only the deadline of ctx bounds the call.
func (s *Service) AskToRepair(ctx context.Context, node int32, r Repair) (RepairOutcome, error) {
	resp, err := s.endpoint(rpc.MethodTier).Call(ctx, node, Request{Repair: &r})
	return resp.Repair, err
}

// repair overwrites an object if this node's replica has the same bytes. The replica need not lead: a write of the
// original bytes is harmless at any time, and a sweep deletes the object again if nothing references it.
func (s *Service) repair(ctx context.Context, r Repair) (RepairOutcome, error) {
	if err := s.BucketState().Err; err != nil {
		return RepairUnknown, err
	}
	p, open := s.Partitions.Group(r.Group)
	if !open {
		return RepairUnknown, errReplicaBehind
	}

	buf, err := clock.Recv(s.Clock, ctx, s.buffers)
	if err != nil {
		return RepairUnknown, err
	}
	defer func() { s.buffers <- buf }()

	key := p.Tier().Folder().Key(r.Object.Name())
	data, same := s.rebuild(p.Tier(), buf, r.Object)
	if !same {
		s.noteCorrupt(key)
		return NotReproducible, nil
	}

	if err := s.store.Put(ctx, key, data); err != nil {
		return RepairUnknown, err
	}
	s.Logger.Info("an object in the bucket was repaired", "topic", p.Topic(), "partition", p.Index(), "object", key)
	return Repaired, nil
}

// rebuild returns the bytes of a stored object, if a replica's files give the same ones. It may use the memory of buf.
func (s *Service) rebuild(t *partition.Tier, buf []byte, o objformat.Object) (data []byte, same bool) {
	if o.Level > 0 {
		return nil, false // A page has no records.
	}
	again, data, err := s.readObject(t, buf, o.From, o.To, o.Bytes+1, nil)
	if err != nil {
		return nil, false // The files lack the records.
	}
	if again.Sum != o.Sum || again.TailCRC != o.TailCRC {
		return nil, false
	}
	return data, true
}

// noteCorrupt remembers an object that stays corrupt, so that the next backup does not inherit it.
func (s *Service) noteCorrupt(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.corrupt) == maxCorrupt {
		s.corrupt = s.corrupt[1:]
	}
	s.corrupt = append(s.corrupt, key)
}

// mustReplace reports whether a listed object or page is known to be corrupt, and this replica has all of its records
// that are not deleted. Any other corrupt object stays listed, because its intact chunks are the only copy.
func (j *job) mustReplace(o objformat.Object) bool {
	key := j.tier.Folder().Key(o.Name())

	j.service.mu.Lock()
	corrupt := slices.Contains(j.service.corrupt, key)
	j.service.mu.Unlock()

	return corrupt && max(o.From, j.partition.LogStart()) >= j.tier.LocalStart()
}
