package proxy

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// MaxShareItems bounds the partitions of one call of AskShares.
const MaxShareItems = 256

// ShareCall asks the leaders of partitions about their state of a share group.
type ShareCall struct {
	Group string
	Stamp share.Stamp
	// Timestamp and Committed say, as in ListOffsets, where items with a negative Start begin.
	Timestamp int64
	Committed bool
	Items     []ShareItem
}

// ShareItem is the part of a ShareCall for one partition. Kind 0 asks for the group's progress.
type ShareItem struct {
	RaftGroup uint64
	Kind      share.Kind
	Start     int64
}

// ShareResult is the answer for an item. Start and Lag are -1 if the group has no state there.
type ShareResult struct {
	ShareProgress
	Limit share.Limit
}

// ShareProgress is the part of a ShareResult that all releases send. An answer has it for each
// item, and then a byte for each Limit. Release 0.4.0 neither sends nor reads those bytes.
type ShareProgress struct {
	Code       int16 // Kafka's
	Epoch      int32 // the leader's
	Start, Lag int64
}

// shareHeader is the part of an encoded ShareCall before the items and the group id.
type shareHeader struct {
	Format    uint8
	Stamp     share.Stamp
	Timestamp int64
	Committed bool
	Items     uint16
}

// AskShares makes a call to a node that leads the partitions.
func AskShares(ctx context.Context, to Forwarder, node int32, c *ShareCall) ([]ShareResult, error) {
	// Values of a fixed size can always be encoded.
	b, _ := binary.Append(nil, binary.BigEndian, shareHeader{format, c.Stamp, c.Timestamp, c.Committed, uint16(len(c.Items))})
	b, _ = binary.Append(b, binary.BigEndian, c.Items)
	answer, err := to.Call(ctx, node, rpc.MethodShares, append(b, c.Group...))
	if err != nil {
		return nil, err
	}
	return decodeShareResults(answer, len(c.Items))
}

func encodeShareResults(results []ShareResult) ([]byte, error) {
	progress, limits := make([]ShareProgress, len(results)), make([]byte, len(results))
	for i, r := range results {
		progress[i], limits[i] = r.ShareProgress, byte(r.Limit)
	}
	b, err := binary.Append(nil, binary.BigEndian, progress)
	return append(b, limits...), err
}

func decodeShareResults(b []byte, items int) ([]ShareResult, error) {
	progress := make([]ShareProgress, items)
	n, err := binary.Decode(b, binary.BigEndian, progress)
	if err != nil {
		return nil, err
	}
	results, limits := make([]ShareResult, items), b[n:]
	for i := range results {
		results[i].ShareProgress = progress[i]
		if i < len(limits) {
			results[i].Limit = share.Limit(limits[i])
		}
	}
	return results, nil
}

// AnswerShares answers a call of AskShares with the results of f.
func AnswerShares(body []byte, f func(*ShareCall) []ShareResult) ([]byte, error) {
	var h shareHeader
	n, err := binary.Decode(body, binary.BigEndian, &h)
	if err != nil || h.Format != format || h.Items > MaxShareItems {
		return nil, errMalformed
	}
	items := make([]ShareItem, h.Items)
	m, err := binary.Decode(body[n:], binary.BigEndian, items)
	if err != nil || slices.ContainsFunc(items, func(it ShareItem) bool { return it.Kind > share.Delete }) {
		return nil, errMalformed
	}
	return encodeShareResults(f(&ShareCall{string(body[n+m:]), h.Stamp, h.Timestamp, h.Committed, items}))
}
