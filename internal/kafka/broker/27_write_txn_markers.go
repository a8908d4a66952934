package broker

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// WriteTxnMarkers (key 27), 1–2.
//
// v1  flexible
// v2  transaction version (KIP-1228)
//
// Kafka's transaction coordinators send this request to brokers. Chronik's coordinators use an internal call instead
// (proxy.AskEnd), so this API is for administrators to end a transaction that hangs (KIP-664). It ends the producer's
// open transaction in each partition, if there is one.

func init() {
	serve(api{
		key: 27, min: 1, max: 2, handle: handleWriteTxnMarkers,
		access: []need{{auth.Alter, auth.Cluster}},
		audit:  audit.Logs(audit.TransactionEnded),
	})
}

func handleWriteTxnMarkers(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.WriteTxnMarkersRequest)
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	var refused error
	if !b.guard.Sees(rc.Subject, auth.ClusterAction, auth.Cluster, auth.ClusterName) {
		refused = b.authorizer.mayCluster(rc, auth.Alter)
	}

	log := b.changesOf(rc)
	defer log.end()
	if refused == nil {
		log.announceList("producers", namesOf(req.Markers, func(m kmsg.WriteTxnMarkersRequestMarker) string {
			return strconv.FormatInt(m.ProducerID, 10)
		}))
	}

	img := b.env.Cluster.Image()
	type outcome struct {
		code *int16
		end  request.Future[struct{}]
	}
	var waiting []*outcome
	for i := range req.Markers {
		m := &req.Markers[i]
		e := partition.Ending{ProducerID: m.ProducerID, Epoch: m.ProducerEpoch, Commit: m.Committed, CoordinatorEpoch: m.CoordinatorEpoch}
		om := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			ot := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic, Partitions: make([]kmsg.WriteTxnMarkersResponseMarkerTopicPartition, len(t.Partitions))}
			for j, index := range t.Partitions {
				p := &ot.Partitions[j]
				o := &outcome{code: &p.ErrorCode}
				if p.Partition = index; refused != nil {
					o.end.Set(struct{}{}, refused)
				} else {
					b.endByHand(rc, img, t.Topic, index, e, func(err error) { o.end.Set(struct{}{}, err) })
				}
				waiting = append(waiting, o)
			}
			om.Topics = append(om.Topics, ot)
		}
		resp.Markers = append(resp.Markers, om)
	}
	for _, o := range waiting {
		_, err := o.end.Await(b.env, ctx, b.env.RequestTimeout)
		*o.code, _ = b.env.Refusal(rc, err)
	}

	for i, m := range resp.Markers {
		results := partitionResults{}
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				results.add(t.Topic, p.ErrorCode, audit.Offset{Partition: p.Partition})
			}
		}
		log.partitions(results, audit.TransactionEnded, "producer", m.ProducerID, "committed", req.Markers[i].Committed)
	}
	return resp, nil
}

// endByHand ends a transaction for an administrator, in a partition that this node leads or, in proxy
// mode, that another one leads.
func (b *Broker) endByHand(rc *request.Context, img *metadata.Image, topic string, index int32, e partition.Ending, done func(error)) {
	t, k := request.FindTopic(img, false, topic, [16]byte{})
	var p *metadata.Partition
	if k == nil {
		p, k = request.FindPartition(t, index)
	}
	if k != nil {
		done(k)
		return
	}
	switch node, _ := b.env.Cluster.Leader(p.Group); {
	case node == b.env.Cluster.NodeID():
		b.markers.endHere(p.Group, e, done)
	case node >= 0 && rc.Mode.ProxyMode:
		b.markers.sendEnding(node, ending{proxy.Ending{RaftGroup: p.Group, Ending: e}, done})
	default:
		done(kerr.NotLeaderForPartition)
	}
}
