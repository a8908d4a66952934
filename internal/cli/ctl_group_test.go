package cli

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/ctl"
)

func TestConsumerGroupsFromTheCommandLine(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "a", "-p", "2")
	must(t, "one\ntwo\nthree\n", "produce", "a", "-p", "1")
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(ctl.BrokersVariable)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Group, join.MemberID, join.RebalanceTimeoutMillis, join.SubscribedTopicNames = "app", "me", 10_000, []string{"a"}
	join.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	eventually(t, func() error { // the coordinator may answer that it is loading (14)
		resp, err := join.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	if out := must(t, "", "group", "list", "--type", "consumer"); !strings.Contains(out, "app") || !strings.Contains(out, "Stable") {
		t.Errorf("group list:\n%s", out)
	}
	var described []struct {
		State, Protocol string
		Members         []struct{ Assigned int }
		Partitions      []struct {
			Partition, Committed, Lag int64
			Member                    string
		}
		TotalLag int64 `json:"total_lag"`
	}
	if err := json.Unmarshal([]byte(must(t, "", "group", "describe", "app", "-o", "json")), &described); err != nil {
		t.Fatal(err)
	}
	if d := described[0]; d.State != "Stable" || d.Protocol != "uniform" || len(d.Members) != 1 || d.Members[0].Assigned != 2 || d.TotalLag != -1 ||
		len(d.Partitions) != 2 || d.Partitions[0].Lag != 0 || d.Partitions[1].Lag != -1 || d.Partitions[1].Committed != -1 || d.Partitions[1].Member != "me" {
		t.Errorf("%+v", d)
	}
	if code, _, errs := chronik(t, "", "group", "describe", "none"); code == 0 || !strings.Contains(errs, "GROUP_ID_NOT_FOUND") {
		t.Errorf("code %d: %s", code, errs)
	}
}

func TestLagIsUnknownUntilAConsumerCommits(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "a", "-p", "2") // partition 0 stays empty
	must(t, "one\ntwo\nthree\n", "produce", "a", "-p", "1")
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(ctl.BrokersVariable)), kgo.ConsumerGroup("app"), kgo.ConsumeTopics("a"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	shows := func(lag string) {
		t.Helper()
		eventually(t, func() error {
			_, described, _ := chronik(t, "", "group", "describe", "app")
			_, listed, _ := chronik(t, "", "group", "lag")
			if !strings.Contains(described, "lag "+lag+"\n") || !strings.HasSuffix(listed, " "+lag+"\n") {
				return errors.New(described + listed)
			}
			return nil
		})
	}
	shows("unknown")
	for offset, lag := range []string{"2", "1", "0"} {
		eventually(t, func() error {
			return c.CommitRecords(t.Context(), &kgo.Record{Topic: "a", Partition: 1, Offset: int64(offset), LeaderEpoch: -1})
		})
		shows(lag)
	}
}
