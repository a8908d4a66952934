package console

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/wire"
	batches "github.com/chronik-go/chronik/internal/storage/record"
)

// maxInflated is the approximate limit on the decompressed records of one Fetch response, in bytes.
const maxInflated = 8 << 20

// inflate decompresses the records in a Fetch response, and keeps as many as fit into maxInflated. The client fetches
// the rest later. Without this limit it would decompress all records at once in the node's memory, where one megabyte
// can become gigabytes. Other responses are returned unchanged.
func inflate(request, answer []byte) ([]byte, error) {
	if kmsg.Key(binary.BigEndian.Uint16(request)) != kmsg.Fetch {
		return answer, nil
	}
	req := kmsg.FetchRequest{Version: int16(binary.BigEndian.Uint16(request[2:]))}
	resp := kmsg.FetchResponse{Version: req.Version}
	_, body, err := wire.ClientID(request[8:], req.IsFlexible())
	rest := kbin.Reader{Src: answer}
	rest.Int32() // the correlation id
	if resp.IsFlexible() {
		kmsg.SkipTags(&rest)
	}
	if err := errors.Join(err, req.ReadFrom(body), resp.ReadFrom(rest.Src)); err != nil {
		return nil, err
	}
	type partition struct {
		name   string
		id     [16]byte
		number int32
	}
	from := map[partition]int64{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			from[partition{t.Topic, t.TopicID, p.Partition}] = p.FetchOffset
		}
	}
	left := maxInflated
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.RecordBatches, err = batches.Excerpt(p.RecordBatches, from[partition{t.Topic, t.TopicID, p.Partition}], &left)
			if errors.Is(err, batches.ErrTooLarge) {
				p.ErrorCode = kerr.MessageTooLarge.Code
			} else if err != nil {
				p.ErrorCode = kerr.CorruptMessage.Code
			}
		}
	}
	header := len(answer) - len(rest.Src)
	return resp.AppendTo(answer[:header:header]), nil
}
