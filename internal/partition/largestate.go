package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// largeStateSize is the encoded size of a large state's description. A partition may know so many producers
// that its state does not fit into a message. Then the snapshot has only a description of the state in the
// leader's last checkpoint, and the follower fetches this state in parts (catchup.Target). The follower
// writes nothing before it has the whole state, so an interrupted fetch leaves nothing behind.
//
// The description is big endian:
//
//	 0  2 bytes  "CL"
//	 2  uint8    version, 1
//	 3  uint8    0
//	 4  uint32   size of the state in bytes
//	 8  uint64   raft index of the state
//	16  int64    log start offset
//	24  int64    end offset
//	32  uint32   CRC-32C of the bytes before
const largeStateSize = 36

// largeState describes the encoded state b.
func largeState(b []byte) []byte {
	be := binary.BigEndian
	out := be.AppendUint32([]byte{'C', 'L', 1, 0}, uint32(len(b)))
	out = append(append(out, b[24:32]...), b[40:56]...) // see state
	return be.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// decodeLargeState decodes the description of a large state. ok is false if b is something else.
func decodeLargeState(b []byte) (t catchup.Target, ok bool) {
	be := binary.BigEndian
	if len(b) != largeStateSize || string(b[:4]) != "CL\x01\x00" || be.Uint32(b[32:]) != crc32.Checksum(b[:32], castagnoli) {
		return t, false
	}
	return catchup.Target{
		StateBytes: int64(be.Uint32(b[4:])), Index: be.Uint64(b[8:]), Start: int64(be.Uint64(b[16:])), End: int64(be.Uint64(b[24:])),
	}, true
}

// most returns an upper bound for the size of the encoded state, in bytes.
func (s *state) most() int {
	return stateHeader + s.producers.MaxEncodedSize() + 16*maxSamples + 64 + s.shares.Bytes() + len(s.tier.list.Append(nil))
}

// Snapshot implements multiraft.StateMachine.
func (p *Partition) Snapshot() (index, term uint64, data []byte, err error) {
	if p.closed.Load() {
		return 0, 0, nil, multiraft.ErrStopped
	}
	now := p.manager.cfg.Clock.Now()
	p.mu.Lock()
	if p.applied.most() <= p.manager.cfg.Limits.SnapshotBytes {
		p.applied.ages = p.aging.ages(now)
		index, term, encode := p.applied.index, p.applied.term, p.applied.encoder()
		p.mu.Unlock()
		return index, term, encode(), nil
	}
	p.mu.Unlock()
	cp, _, err := p.manager.cfg.Host.Checkpoint(p.logID) // from memory; the log has all entries after it
	switch {
	case err != nil:
		return 0, 0, nil, err
	case len(cp.State) == 0:
		return 0, 0, nil, errors.New("partition: a large state has no checkpoint yet")
	case len(cp.State) <= p.manager.cfg.Limits.SnapshotBytes:
		return cp.Index, cp.Term, cp.State, nil
	}
	p.server.Offer(cp.Index, cp.State)
	return cp.Index, cp.Term, largeState(cp.State), nil
}

// Stage implements multiraft.StateMachine. It fetches the records that a snapshot describes. If the
// snapshot has only a description of the state, it fetches the state first.
func (p *Partition) Stage(snap *raftpb.Snapshot, source multiraft.Peer, done func(error)) {
	target, large := decodeLargeState(snap.Data)
	var listed int64
	if large {
		target.TakeState = func(b []byte) error {
			st, err := decodeSnapshot(&raftpb.Snapshot{Metadata: snap.Metadata, Data: b})
			if err != nil {
				return err
			}
			snap.Data, listed = b, st.listed()
			return nil
		}
	} else {
		st, err := decodeSnapshot(snap)
		if err != nil {
			done(err)
			return
		}
		target = catchup.Target{Index: st.index, Start: st.start, End: st.end}
		listed = st.listed()
	}
	if b := p.manager.cfg.Bucket; b != nil && b.Usable() {
		target.Listed = func() int64 { return listed }
	}
	p.mu.Lock()
	target.HasLed = p.lostTerm > 0
	p.mu.Unlock()
	p.stager.Begin(target, source, done)
}

func decodeSnapshot(snap *raftpb.Snapshot) (state, error) {
	st, err := decodeState(snap.Data)
	if err == nil && st.index != snap.GetMetadata().GetIndex() {
		err = fmt.Errorf("%w: it is for index %d, the snapshot for %d", errState, st.index, snap.GetMetadata().GetIndex())
	}
	return st, err
}
