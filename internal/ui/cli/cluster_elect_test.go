package cli

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request for thousands of partitions runs out of time, and fails those that it has not finished.
func TestAnElectionGoesOnWhileLeadershipsMove(t *testing.T) {
	late, notNeeded := kerr.PreferredLeaderNotAvailable.Code, kerr.ElectionNotNeeded.Code

	for name, c := range map[string]struct {
		responses []map[int32]int16 // the error code of each partition
		printed   string
		failed    string
	}{
		"all move in the end": {
			responses: []map[int32]int16{{0: 0, 1: late, 2: late, 3: late, 4: notNeeded}, {1: notNeeded, 2: 0, 3: late}, {3: 0}},
			printed:   "4 leaderships moved",
		},
		"one never moves": {
			responses: []map[int32]int16{{0: 0, 1: late}, {1: late}},
			printed:   "1 leaderships moved",
			failed:    "m-1: PREFERRED_LEADER_NOT_AVAILABLE",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			cluster := stillCluster{nodes: []int32{1}, replicas: []int32{1}, amend: func(r kmsg.Response) {
				resp, ok := r.(*kmsg.ElectLeadersResponse)
				if !ok {
					return
				}

				topic := kmsg.ElectLeadersResponseTopic{Topic: "m"}
				for partition, code := range c.responses[min(int(requests.Add(1)), len(c.responses))-1] {
					topic.Partitions = append(topic.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: partition, ErrorCode: code})
				}
				resp.Topics = []kmsg.ElectLeadersResponseTopic{topic}
			}}

			var printed bytes.Buffer
			cmd := clusterCommand()
			cmd.SetErr(&printed)
			_, err := cluster.execute(t, cmd, "elect")

			if (err == nil) != (c.failed == "") || err != nil && !strings.HasPrefix(err.Error(), c.failed) {
				t.Errorf("the command ends with %v, want %q", err, c.failed)
			}
			if !strings.Contains(printed.String(), c.printed) {
				t.Errorf("it prints %q, want %q", &printed, c.printed)
			}
			if sent := int(requests.Load()); sent != len(c.responses) {
				t.Errorf("it has sent %d requests, want %d", sent, len(c.responses))
			}
		})
	}
}
