package cli

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func TestConsumerGroupsFromTheCommandLine(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "a", "-p", "2")
	must(t, "one\ntwo\nthree\n", "produce", "a", "-p", "1")
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Group, join.MemberID, join.RebalanceTimeoutMillis, join.SubscribedTopicNames = "app", "me", 10_000, []string{"a"}
	join.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	poll.NoError(t, bound, func() error { // the coordinator may answer that it is loading (14)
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
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)), kgo.ConsumerGroup("app"), kgo.ConsumeTopics("a"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	shows := func(lag string) {
		t.Helper()
		poll.NoError(t, bound, func() error {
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
		poll.NoError(t, bound, func() error {
			return c.CommitRecords(t.Context(), &kgo.Record{Topic: "a", Partition: 1, Offset: int64(offset), LeaderEpoch: -1})
		})
		shows(lag)
	}
}

func TestShareGroupsFromTheCommandLine(t *testing.T) {
	beside(t)
	single(t)
	run := func(line string, wantCode int, want string) {
		t.Helper()
		code, out, errs := chronik(t, "", strings.Fields(line)...)
		if code != wantCode || !strings.Contains(strings.Join(strings.Fields(out+errs), " "), want) {
			t.Fatalf("chronik %s: code %d, want %d and %q:\n%s%s", line, code, wantCode, want, out, errs)
		}
	}
	must(t, "", "topic", "create", "jobs", "-p", "1")
	must(t, "a\nb\nc\nd\n", "produce", "jobs")
	must(t, "", "config", "alter", "group:w", "--set", "share.auto.offset.reset=earliest")
	run("consume jobs --share w -n 1 --ack release", 0, "a")
	_, broken := io.Pipe()
	broken.Close()
	if Execute(strings.Fields("consume jobs --share w --ack accept -b "+brokersOf(t)+" --timeout "+bound.String()), nil, broken, io.Discard) == 0 {
		t.Error("the output is lost, and the command succeeds")
	}
	run("consume jobs --share w --ack accept -n 2", 0, "a b")
	run("consume jobs --share w -n 1 --ack reject", 0, "c")
	run("consume jobs --group r -n 1", 0, "a")
	run("group list --type share", 0, "COORDINATOR w share Empty")
	run("group lag", 0, "r Empty 0 jobs 1 3 w Empty 0 jobs 1 1")
	run("group describe r w", 0, "START END LAG MEMBERS ERROR jobs 0 3 4 1 0 -")
	run("group seek w --by -2 --execute", 0, "jobs 0 3 1")
	run("group offsets w", 0, "jobs 0 1")

	member, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)), kgo.ShareGroup("w"), kgo.ConsumeTopics("jobs"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	member.PollFetches(ctx)
	run("group describe w", 0, "jobs 0 1 4 3 1 -")
	run("group seek w --to end --execute", 1, "stop them first")
	run("group delete w --execute", 1, "NON_EMPTY_GROUP")
	member.Close()
	run("topic grow jobs --partitions 2 --execute", 0, "")
	run("group lag", 0, "w Empty 0 jobs 2 3")
	run("consume jobs --group w", 1, "use --share")
	if _, _, errs := chronik(t, "", "config", "alter", "group:w", "--set", "share.redelivery.delay.ms=5m"); strings.Contains(errs, "bytes") {
		t.Errorf("a time is explained as a size: %s", errs)
	}
	run("group delete w --execute", 0, "w deleted")
	run("group describe w", 1, "GROUP_ID_NOT_FOUND")

	for flags, want := range map[string]string{"--share r --ack accept": "another type", "--share=": "--share GROUP",
		"--ack reject": "--share GROUP", "--share w --ack no": "accept, release or reject",
		"--share w --ack release": "--count", "typo --share w --ack accept": "typo", "--share w -e": "--count",
		"--share w":              "is lost if its reader fails",
		"--share w --from start": "share.auto.offset.reset", "--share w --isolation committed": "share.isolation.level"} {
		run("consume jobs "+flags, 1, want)
	}
}
