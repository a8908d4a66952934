package cli

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A move begins after plan has listed the topic, and before it lists the moves. The replica that
// leaves must not be taken out of a list that lacks the new one.
func TestAPlanKeepsTheNumberOfReplicasWhenAMoveBegins(t *testing.T) {
	c := stillCluster{nodes: []int32{1, 2, 3}, replicas: []int32{1, 2}, moves: []kmsg.ListPartitionReassignmentsResponseTopic{
		{Topic: "m", Partitions: []kmsg.ListPartitionReassignmentsResponseTopicPartition{
			{Replicas: []int32{1, 3, 2}, AddingReplicas: []int32{3}, RemovingReplicas: []int32{2}}}}}}
	if got := c.plan(t); len(got) != 2 {
		t.Errorf("a partition with two replicas is planned on %v", got)
	}
}

// A removed node follows the metadata for another moment, without a directory. The only node that
// is left does not stand for several.
func TestAPlanRightAfterTheRemovalOfTheSecondNode(t *testing.T) {
	c := stillCluster{nodes: []int32{1}, replicas: []int32{1}}
	c.quorum.CurrentVoters = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{{ReplicaID: 1, ReplicaDirectoryID: [16]byte{1}}}
	c.quorum.Observers = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{{ReplicaID: 2}}
	if got := c.plan(t); !slices.Equal(got, c.replicas) {
		t.Errorf("planned on %v", got)
	}
}

// Without the Describe permission on the cluster, reassign plan can't detect one-address mode. The
// command still prints the plan. Starting the plan needs Alter.
func TestAPlanForOneNodeNeedsNoPermissionOnTheCluster(t *testing.T) {
	c := stillCluster{nodes: []int32{1}, replicas: []int32{1}, denial: kerr.ClusterAuthorizationFailed.Code}
	if got := c.plan(t); !slices.Equal(got, c.replicas) {
		t.Errorf("planned on %v", got)
	}
}

// stillCluster is a cluster with the partition m-0 whose answers never change.
type stillCluster struct {
	hangsUp func(kmsg.Key) bool // instead of an answer; may be nil
	amend   func(kmsg.Response) // changes an answer before it is sent; may be nil

	nodes, replicas []int32
	moves           []kmsg.ListPartitionReassignmentsResponseTopic
	quorum          kmsg.DescribeQuorumResponseTopicPartition
	denial          int16 // the error code of requests that need permission on the cluster
}

// plan returns the replicas that reassign plan gives the partition.
func (c stillCluster) plan(t *testing.T) []int32 {
	t.Helper()
	out, err := c.run(t, "plan", "m")
	if err != nil {
		t.Fatal(err)
	}
	var p planFile
	if err := json.Unmarshal(out, &p); err != nil || len(p.Partitions) != 1 {
		t.Fatalf("%+v %v", p, err)
	}
	return p.Partitions[0].Replicas
}

// run returns the output of chronik reassign.
func (c stillCluster) run(t *testing.T, args ...string) ([]byte, error) {
	t.Helper()
	return c.execute(t, reassignCommand(), args...)
}

// execute returns the output of a command.
func (c stillCluster) execute(t *testing.T, cmd *cobra.Command, args ...string) ([]byte, error) {
	t.Helper()
	var out bytes.Buffer
	cmd.SetArgs(append(args, "--brokers", c.listen(t)))
	cmd.SetOut(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.Bytes(), err
}

// listen serves the cluster until the test ends, and returns its address.
func (c stillCluster) listen(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go c.serve(conn)
		}
	}()
	return l.Addr().String()
}

func (c stillCluster) serve(conn net.Conn) {
	defer conn.Close()
	port := int32(conn.LocalAddr().(*net.TCPAddr).Port)
	metadata := &kmsg.MetadataResponse{ControllerID: 1, Topics: []kmsg.MetadataResponseTopic{
		{Topic: kmsg.StringPtr("m"), Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: 1, Replicas: c.replicas}}}}}
	cluster := &kmsg.DescribeClusterResponse{}
	for _, id := range c.nodes {
		metadata.Brokers = append(metadata.Brokers, kmsg.MetadataResponseBroker{NodeID: id, Host: "127.0.0.1", Port: port})
		cluster.Brokers = append(cluster.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: id, Host: "127.0.0.1", Port: port})
	}
	quorum := &kmsg.DescribeQuorumResponse{ErrorCode: c.denial,
		Topics: []kmsg.DescribeQuorumResponseTopic{{Partitions: []kmsg.DescribeQuorumResponseTopicPartition{c.quorum}}}}
	versions := &kmsg.ApiVersionsResponse{}
	elections := &kmsg.ElectLeadersResponse{}
	elections.UnknownTags.Set(uncleanTag, []byte("{}"))
	answers := []kmsg.Response{versions, elections, metadata, cluster, quorum, &kmsg.IncrementalAlterConfigsResponse{},
		&kmsg.ListPartitionReassignmentsResponse{ErrorCode: c.denial, Topics: c.moves}, &kmsg.DescribeLogDirsResponse{},
		&kmsg.DescribeConfigsResponse{}}
	for _, a := range answers {
		versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: a.Key(), MaxVersion: a.MaxVersion()})
	}
	for {
		var head struct {
			Size         int32
			Key, Version int16
			Correlation  uint32
		}
		if binary.Read(conn, binary.BigEndian, &head) != nil {
			return
		}
		i := slices.IndexFunc(answers, func(a kmsg.Response) bool { return a.Key() == head.Key })
		if _, err := io.CopyN(io.Discard, conn, int64(head.Size)-8); err != nil || i < 0 || c.hangsUp != nil && c.hangsUp(kmsg.Key(head.Key)) {
			return
		}
		if c.amend != nil {
			c.amend(answers[i])
		}
		answers[i].SetVersion(head.Version)
		b := binary.BigEndian.AppendUint32(make([]byte, 4), head.Correlation)
		if answers[i].IsFlexible() && answers[i] != versions {
			b = append(b, 0)
		}
		b = answers[i].AppendTo(b)
		binary.BigEndian.PutUint32(b, uint32(len(b)-4))
		if _, err := conn.Write(b); err != nil {
			return
		}
	}
}
