package produce

import (
	"errors"

	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// In proxy mode this node may lack a partition that the client knows, and fail to get the latest metadata
// (Env.ImageWith). It then refuses the batch with an error that clients retry. Such a batch has no route, and a later
// batch would overtake it once the partition is known here. This node can't tell a later batch from the retry. So it
// closes the connection instead of accepting either, after the answers to all earlier requests. The client then sends
// its batches in order.

var errMayReorder = errors.New("a batch was refused before this node knew its partition, " +
	"and the client must send its batches again in order")

// maxUnknownPartitions bounds the partitions that a connection remembers. A connection that exceeds the bound is
// closed.
const maxUnknownPartitions = 1024

// unknownPartitions has the partitions for which a connection's batches were refused by metadata that
// may have been out of date.
type unknownPartitions struct {
	parts   map[request.PartKey]bool
	closing bool // the connection accepts no more batches
}

// mayOvertake says whether a batch of the request might overtake one that was refused for an
// unknown partition. outdated says that the request's metadata may lack a partition that exists.
func (c *produceCall) mayOvertake(outdated bool) bool {
	u := &c.conn.unknownParts
	if !outdated && u.parts == nil {
		return false
	}
	for i := range c.req.Topics {
		rt := &c.req.Topics[i]
		t, _ := request.FindTopic(c.img, c.rc.Version >= 13, rt.Topic, rt.TopicID)
		for j := range rt.Partitions {
			k := request.PartKey{Topic: rt.Topic, ID: rt.TopicID, Index: rt.Partitions[j].Partition}
			switch {
			case t != nil && int(k.Index) < len(t.Partitions):
				u.closing = u.closing || u.parts[k]
			case !outdated, u.parts[k], len(k.Topic) > capacity.MaxKeptName:
			case len(u.parts) >= maxUnknownPartitions:
				u.closing = true
			case u.parts == nil:
				u.parts = map[request.PartKey]bool{k: true}
			default:
				u.parts[k] = true
			}
		}
	}
	return u.closing
}
