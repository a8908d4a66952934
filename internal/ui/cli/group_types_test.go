package cli

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// answers runs a command, which must end with the code and print the text, apart from its spacing.
func answers(t *testing.T, line string, wantCode int, want string) {
	t.Helper()
	code, out, errs := chronik(t, "", strings.Fields(line)...)
	if code != wantCode || !strings.Contains(strings.Join(strings.Fields(out+errs), " "), want) {
		t.Errorf("chronik %s: code %d, want %d and %q:\n%s%s", line, code, wantCode, want, out, errs)
	}
}

func TestEveryGroupCommandKnowsEveryTypeOfGroup(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\nb\nc\n", "produce", "t")
	for _, kind := range nodetest.GroupTypes {
		check := func(steps []exchange) {
			for _, step := range steps {
				named := strings.NewReplacer("NAME", kind+"-g", "KIND", kind)
				answers(t, named.Replace(step.command), step.code, named.Replace(step.out))
			}
		}
		leave := nodetest.JoinGroup(t, brokersOf(t), kind, kind+"-g", "t")
		check([]exchange{
			{command: "group list", out: "NAME KIND Stable"},
			{command: "group list --type KIND --state Stable KIND-*", out: "COORDINATOR NAME KIND Stable"},
			{command: "group lag", out: "NAME Stable 1 t 1"},
			{command: "group describe NAME", out: "group NAME: Stable"},
			{command: "group seek NAME -t t --to start --execute", code: 1, out: "stop them first"},
			{command: "group delete NAME --execute", code: 1, out: "NON_EMPTY_GROUP"},
		})
		leave()
		check([]exchange{
			{command: "group seek NAME -t t --to 2 --execute", out: "1 offsets of group NAME moved"},
			{command: "group seek NAME --by -1 --execute", out: "t 0 2 1"},
			{command: "group list --type KIND", out: "NAME KIND Empty"},
			{command: "group offsets NAME", out: "t 0 1"},
			{command: "group lag", out: "NAME Empty 0 t 1 2"},
			{command: "group lag NAME", out: "NAME Empty 0 t 1 2"},
			{command: "group describe NAME", out: "t 0 1 3 2"},
			{command: "group describe NAME -o json", out: `"type": "KIND"`},
			{command: "group seek copy --to-group NAME", code: 1, out: "t 0 - 1"},
			{command: "group delete --match KIND-*", code: 1, out: "NAME Empty 0 1"},
			{command: "group delete --match KIND-* --execute", out: "NAME deleted"},
			{command: "group describe NAME", code: 1, out: "GROUP_ID_NOT_FOUND"},
		})
	}
}

func TestSeekBeforeTheFirstWorkerMakesAShareGroup(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "jobs", "-p", "1")
	must(t, "one\ntwo\n", "produce", "jobs")
	for i, c := range []struct{ config, flag, kind string }{
		{"share.auto.offset.reset=earliest", "", "share"},
		{"errors.deadletterqueue.topic.name=dlq.jobs", "", "share"},
		{"", "--share", "share"},
		{"", "", "classic"},
		{"consumer.session.timeout.ms=50000", "", "classic"},
	} {
		name := "g" + strconv.Itoa(i)
		if c.config != "" {
			must(t, "", "config", "alter", "group:"+name, "--set", c.config)
		}
		answers(t, "group seek "+name+" -t jobs --to 1 --execute "+c.flag, 0, name+" is new")
		answers(t, "group list "+name, 0, name+" "+c.kind+" Empty")
		if c.kind == "share" {
			answers(t, "consume jobs -n 1 --ack accept --share "+name, 0, "two")
			continue
		}
		// A group keeps its type, whatever its configs are.
		must(t, "", "config", "alter", "group:"+name, "--set", "share.auto.offset.reset=earliest")
		answers(t, "group seek "+name+" --to start --execute", 0, "jobs 0 1 0")
		answers(t, "group seek "+name+" --to start --share", 1, "another type")
	}
}

func TestDescribeNamesTheLimitThatStopsAQueue(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "jobs", "-p", "1")
	must(t, strings.Repeat("job\n", 101), "produce", "jobs")
	must(t, "", "config", "alter", "group:w", "--set", "share.auto.offset.reset=earliest", "--set", "share.partition.max.record.locks=100")
	worker, err := kgo.NewClient(kgo.SeedBrokers(brokersOf(t)), kgo.ShareGroup("w"), kgo.ConsumeTopics("jobs"),
		kgo.ShareMaxRecords(100), kgo.ShareMaxRecordsStrict())
	if err != nil {
		t.Fatal(err)
	}
	defer worker.Close()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	if n := worker.PollFetches(ctx).NumRecords(); n != 100 {
		t.Fatalf("the worker has %d jobs", n)
	}
	answers(t, "group describe w", 0, "status: jobs of jobs-0 are held back by the limit on locks: the workers hold")
	answers(t, "group describe w -o json", 0, `"limit": "locks"`)
	worker.Close()
	if out := must(t, "", "group", "describe", "w"); strings.Contains(out, "status:") {
		t.Errorf("without workers:\n%s", out)
	}
}

func TestDescribeSaysThatWorkersGetNoSession(t *testing.T) {
	single(t, func(c *config.Node) { c.Kafka[config.ShareMaxSessions] = "1" })
	must(t, "", "topic", "create", "jobs", "-p", "1")
	must(t, "", "group", "seek", "w", "--share", "-t", "jobs", "--to", "start", "--execute")
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, step := range []struct {
		group string
		code  int16
	}{{"other", 0}, {"w", kerr.ShareSessionLimitReached.Code}} {
		req := kmsg.ShareFetchRequest{GroupID: &step.group, MemberID: new("member")}
		if resp, err := req.RequestWith(t.Context(), c.SeedBrokers()[0]); err != nil || resp.ErrorCode != step.code {
			t.Fatalf("group %s: %+v, %v", step.group, resp, err)
		}
	}
	answers(t, "group describe w", 0, "by the limit on sessions: the node refuses workers")
}

func TestTheStatusNamesEachReasonForWhichLettersWait(t *testing.T) {
	long.Test(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "2")
	must(t, "job\n", "produce", "t", "--partition", "1")
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	for _, group := range []string{"a", "b"} {
		must(t, "", "config", "alter", "group:"+group, "--set", "share.auto.offset.reset=earliest",
			"--set", config.DeadLetterTopic+"=dlq."+group)
		worker, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)), kgo.ShareGroup(group), kgo.ConsumeTopics("t"))
		if err != nil {
			t.Fatal(err)
		}
		jobs := worker.PollFetches(ctx)
		jobs.EachRecord(func(job *kgo.Record) { job.Ack(kgo.AckReject) })
		worker.Close()
		if err := jobs.Err(); err != nil {
			t.Fatal(err)
		}
	}
	poll.NoError(t, bound, func() error {
		_, out, _ := chronik(t, "", "cluster", "status")
		if !strings.Contains(out, `of t-1 (topic "dlq.a"`) || !strings.Contains(out, `of t-1 (topic "dlq.b"`) {
			return errors.New(out)
		}
		return nil
	})
}
