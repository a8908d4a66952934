package broker

import (
	"errors"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// This file connects the coordinators of transactions with the partitions:
//
//   - A partition's leader asks the coordinator whether the partition belongs to a producer's
//     transaction (JoinTransaction).
//   - The coordinator has the leaders of a transaction's partitions end it there (EndTransaction).

// JoinTransaction implements partition.ManagerConfig.Join. It asks the coordinator to add a partition to a producer's
// transaction, or to verify that the transaction has it. done gets the number by which the coordinator identifies the
// transaction. An error that is not caused by the transaction itself matches multiraft.ErrOverloaded or ErrNotLeader:
// the batch is certainly not in the log, and its client sends it again.
func (b *Broker) JoinTransaction(req partition.JoinRequest, done func(number int64, err error)) {
	b.joiner.start(req, done)
}

// partitionOfTransaction returns a partition to which a transaction has written, nil if the image
// does not have it. A topic that was deleted and created again under the same name does not count.
func partitionOfTransaction(img *metadata.Image, p txn.Partition) *metadata.Partition {
	t := img.TopicsByID.At(p.ID)
	if p.ID == (uuid.UUID{}) {
		t = img.Topics.At(p.Topic)
	}
	if t == nil || int(p.Index) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[p.Index]
}

// EndTransaction implements txn.Config.End. It has the partition's leader write a commit or abort marker. It succeeds
// without a marker if the partition has been deleted.
func (b *Broker) EndTransaction(p txn.Partition, e partition.Ending, done func(error)) {
	b.markers.write(p, e, done)
}

// fencedSince replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH if the request is older than the given version,
// because such clients do not know the newer code. It returns other errors unchanged.
func fencedSince(rc *request.Context, version int16, err error) error {
	if errors.Is(err, txn.ErrFenced) && rc.Version < version {
		return kerr.InvalidProducerEpoch
	}
	return err
}
