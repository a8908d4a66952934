package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Chronik's own questions and orders travel as JSON in tagged fields, which Kafka ignores. missing
// is the error for an answer without the field.

// errUntagged is missing for callers that do without the field.
var errUntagged = errors.New("the answer lacks a tagged field")

func describeTagged[T any](ctx context.Context, s *Cluster, tag uint32, query []byte, missing error) (*T, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(tag, query)
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	return readTagged[T](&resp.UnknownTags, tag, missing)
}

func orderTagged[T any](ctx context.Context, s *Cluster, tag uint32, order any, missing error) (*T, error) {
	text, _ := json.Marshal(order) // texts and numbers can't fail
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.UnknownTags.Set(tag, text)
	cluster, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, s.Client)
	if err != nil || len(cluster.Brokers) == 0 {
		return nil, cmp.Or(err, missing)
	}
	// The client itself sends a request without resources to no broker.
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(cluster.Brokers[0].NodeID)))
	if err != nil {
		return nil, err
	}
	return readTagged[T](&resp.UnknownTags, tag, missing)
}

func readTagged[T any](tags *kmsg.Tags, wanted uint32, missing error) (v *T, err error) {
	err = missing
	tags.Each(func(tag uint32, text []byte) {
		if tag == wanted {
			v = new(T)
			err = json.Unmarshal(text, v)
		}
	})
	return v, err
}
