package proxy

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// MaxShareItems bounds the partitions of one call of AskShares.
const MaxShareItems = 256

// ShareCall asks partition leaders to report or change a share group's state in their partitions. Stamp is the fencing
// token of the group's coordinator.
type ShareCall struct {
	Group string
	Stamp share.Stamp
	// Timestamp and Committed select the start offset of items whose Start is negative. They mean the same as the
	// timestamp and read_committed in ListOffsets.
	Timestamp int64
	Committed bool
	Items     []ShareItem
	// WithFinished asks for the ranges of finished records above the group's start offset (adminapi.Jobs.Finished).
	WithFinished bool
	// Finished has, by Raft group, the offset ranges to mark as done after the start offset is reset.
	Finished map[uint64]share.Finished
}

// HasRanges reports whether the call or its answer may have many finished offset ranges for each item. Such a call is
// sent as JSON.
func (c *ShareCall) HasRanges() bool { return c.WithFinished || len(c.Finished) > 0 }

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
	Jobs  *adminapi.Jobs // may be nil
}

// ShareProgress is the part of a ShareResult that has a fixed size. An encoded response has a ShareProgress for each
// item, then one byte for each item's Limit, and then any Jobs as JSON, keyed by item index.
type ShareProgress struct {
	Code       int16 // the Kafka error code
	Epoch      int32 // the leader epoch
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
	answer, err := to.Call(ctx, node, rpc.MethodShares, c.encode())
	if err != nil {
		return nil, err
	}
	return decodeShareResults(answer, len(c.Items))
}

func encodeShareResults(results []ShareResult) ([]byte, error) {
	progress, limits := make([]ShareProgress, len(results)), make([]byte, len(results))
	jobs := map[int]*adminapi.Jobs{}
	for i, r := range results {
		if r.Jobs != nil {
			jobs[i] = r.Jobs
		}
		progress[i], limits[i] = r.ShareProgress, byte(r.Limit)
	}
	b, err := binary.Append(nil, binary.BigEndian, progress)
	b = append(b, limits...)
	if err != nil || len(jobs) == 0 {
		return b, err
	}
	text, err := json.Marshal(jobs)
	return append(b, text...), err
}

func decodeShareResults(b []byte, items int) ([]ShareResult, error) {
	progress := make([]ShareProgress, items)
	n, err := binary.Decode(b, binary.BigEndian, progress)
	if err != nil {
		return nil, err
	}
	results, limits := make([]ShareResult, items), b[n:]
	if len(limits) < items {
		return nil, errMalformed
	}

	var jobs map[int]*adminapi.Jobs
	if len(limits) > items {
		if err := json.Unmarshal(limits[items:], &jobs); err != nil {
			return nil, err
		}
	}
	for i := range results {
		results[i].Jobs = jobs[i]
		results[i].ShareProgress = progress[i]
		results[i].Limit = share.Limit(limits[i])
	}
	return results, nil
}

// AnswerShares answers a call of AskShares with the results of f.
func AnswerShares(body []byte, f func(*ShareCall) []ShareResult) ([]byte, error) {
	call, err := decodeShareCall(body)
	if err != nil || len(call.Items) > MaxShareItems || slices.ContainsFunc(call.Items, func(it ShareItem) bool { return it.Kind > share.Delete }) {
		return nil, errMalformed
	}
	return encodeShareResults(f(call))
}

// jsonShareCall has the group's id as bytes, because it need not be UTF-8.
type jsonShareCall struct {
	ShareCall
	Group []byte
}

// encode can't fail, because all values can be encoded.
func (c *ShareCall) encode() []byte {
	if c.HasRanges() {
		b, _ := json.Marshal(jsonShareCall{*c, []byte(c.Group)})
		return b
	}
	b, _ := binary.Append(nil, binary.BigEndian, shareHeader{format, c.Stamp, c.Timestamp, c.Committed, uint16(len(c.Items))})
	b, _ = binary.Append(b, binary.BigEndian, c.Items)
	return append(b, c.Group...)
}

func decodeShareCall(body []byte) (*ShareCall, error) {
	if len(body) > 0 && body[0] == '{' {
		var c jsonShareCall
		err := json.Unmarshal(body, &c)
		c.ShareCall.Group = string(c.Group)
		return &c.ShareCall, err
	}
	var h shareHeader
	n, err := binary.Decode(body, binary.BigEndian, &h)
	if err != nil || h.Format != format {
		return nil, errMalformed
	}
	items := make([]ShareItem, h.Items)
	m, err := binary.Decode(body[n:], binary.BigEndian, items)
	return &ShareCall{Group: string(body[n+m:]), Stamp: h.Stamp, Timestamp: h.Timestamp, Committed: h.Committed, Items: items}, err
}
