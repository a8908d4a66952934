package recovery

import (
	"encoding/binary"
	"errors"
	"io"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// survivingMetadata is a node's copy of the cluster's metadata with every entry of its Raft log applied, committed or
// not.
type survivingMetadata struct {
	multiraft.Position
	img *metadata.Image
}

var errNoMetadata = errors.New("the node's copy of the cluster's metadata is corrupt or missing: " +
	"recover another survivor, or save the records with chronik log dump --committed")

// readMetadata returns the metadata in the write-ahead log of a running node.
func readMetadata(log *wal.Log) (survivingMetadata, error) {
	g := log.Group(metadata.MetadataGroup)
	if g == nil || g.Damage() != nil {
		return survivingMetadata{}, errNoMetadata
	}
	cp := g.Checkpoint()
	end := g.LastIndex() + 1
	var entries []*raftpb.Entry
	for next := cp.Index + 1; next < end; {
		more, err := g.Entries(next, end, math.MaxUint64)
		if err != nil {
			return survivingMetadata{}, err
		}
		entries = append(entries, more...)
		next += uint64(len(more))
	}
	return replay(cp, entries, g.HardState().GetTerm())
}

// replay applies the entries that follow a checkpoint of the metadata. term is the current term in the Raft hard state.
func replay(cp wal.Checkpoint, entries []*raftpb.Entry, term uint64) (survivingMetadata, error) {
	machine, err := controller.NewStateMachine(controller.MachineConfig{}, cp.Index, cp.Term, cp.State)
	if err != nil {
		return survivingMetadata{}, err
	}
	if err := machine.Apply(entries); err != nil {
		return survivingMetadata{}, err
	}
	lastIndex, lastTerm := machine.Applied()
	position := multiraft.Position{Term: term, LastTerm: lastTerm, LastIndex: lastIndex}
	return survivingMetadata{Position: position, img: machine.Image()}, nil
}

// headerBytes is the size of the three numbers with which encoded metadata begin.
const headerBytes = 24

// encode returns the term, the last term and the last index, big endian, and then the image.
func (m survivingMetadata) encode() ([]byte, error) {
	img, err := controller.EncodeImage(m.img)
	if err != nil {
		return nil, err
	}
	b := binary.BigEndian.AppendUint64(nil, m.Term)
	b = binary.BigEndian.AppendUint64(b, m.LastTerm)
	b = binary.BigEndian.AppendUint64(b, m.LastIndex)
	return append(b, img...), nil
}

func decodeMetadata(b []byte) (survivingMetadata, error) {
	if len(b) < headerBytes {
		return survivingMetadata{}, io.ErrUnexpectedEOF
	}
	img, err := controller.DecodeImage(b[headerBytes:])
	if err != nil {
		return survivingMetadata{}, err
	}
	position := multiraft.Position{
		Term:      binary.BigEndian.Uint64(b),
		LastTerm:  binary.BigEndian.Uint64(b[8:]),
		LastIndex: binary.BigEndian.Uint64(b[16:]),
	}
	return survivingMetadata{Position: position, img: img}, nil
}
