package bystanders

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// largeSingleEndpoint has enough connections for more joins than a node forwards.
var largeSingleEndpoint = setup{nodes: 3, singleEndpoint: true, memory: "4GiB"}

// remoteCommitter is a committer whose coordinator is not the node that it is connected to.
func remoteCommitter(r *rig) round {
	work := committer(r)
	harness.Within(r.t, setupTimeout, work) // This creates the topic.

	const offsets = "__consumer_offsets"
	var move kadm.AlterPartitionAssignmentsReq
	move.Assign(offsets, 0, []int32{1, 3})
	moved, err := r.admin.AlterPartitionAssignments(r.context(), move)
	harness.Check(r.t, err)
	harness.Check(r.t, moved.Error())

	poll.Until(r.t, setupTimeout, "node 2 has no replica of "+offsets, func() bool {
		moving, err := r.admin.ListPartitionReassignments(r.context(), kadm.TopicsSet{offsets: {0: {}}})
		return err == nil && len(moving.Sorted()) == 0
	})
	return work
}

// rebalancingConsumers join a group whose first member is busy with its records, so that their joins wait. Each has
// only a connection, because thousands of whole clients would take the CPUs from the node.
func rebalancingConsumers(n int) func(*rig) {
	return func(r *rig) {
		r.crowd.add(n, func(m *member) error {
			time.Sleep(time.Duration(m.index) * time.Millisecond)
			conn, err := m.link(0).dial(m.ctx, "tcp", r.cluster.Node(2).Kafka)
			if err != nil {
				return err
			}
			defer conn.Close()
			defer context.AfterFunc(m.ctx, func() { conn.Close() })()

			for {
				m.advance()
				resp, err := join(conn)
				if err != nil {
					return err
				}
				if resp.ErrorCode == 0 {
					<-m.ctx.Done() // This member is in the first generation, and holds up the next one.
					return nil
				}
				if err := kerr.ErrorForCode(resp.ErrorCode); !kerr.IsRetriable(err) {
					return err
				}
				time.Sleep(time.Second)
			}
		})
	}
}

// join asks to join a group, in the last version that needs no member id.
func join(conn net.Conn) (*kmsg.JoinGroupResponse, error) {
	req := &kmsg.JoinGroupRequest{
		Version: 3, Group: "large", SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	}
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return nil, err
	}

	var header struct{ Size, CorrelationID int32 }
	if err := binary.Read(conn, binary.BigEndian, &header); err != nil {
		return nil, err
	}
	body := make([]byte, header.Size-4)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, err
	}

	resp := &kmsg.JoinGroupResponse{Version: req.Version}
	return resp, resp.ReadFrom(body)
}
