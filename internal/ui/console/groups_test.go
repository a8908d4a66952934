package console

import (
	"context"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

var markup = regexp.MustCompile(`(\s|<[^>]*>)+`)

// reads checks that a page has a text, apart from its markup and spacing.
func (s *site) reads(path, want string) {
	s.t.Helper()
	if text := markup.ReplaceAllString(s.page(path), " "); !strings.Contains(text, want) {
		s.t.Errorf("%s lacks %q:\n%s", path, want, text)
	}
}

func TestEveryPageOfGroupsKnowsEveryTypeOfGroup(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		c.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "0", "group.streams.initial.rebalance.delay.ms": "0"}
	})
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	for _, kind := range nodetest.GroupTypes {
		name := kind + "-g"
		check := func(pages [][2]string) {
			for _, page := range pages {
				named := strings.NewReplacer("NAME", name, "KIND", kind)
				s.reads(named.Replace(page[0]), named.Replace(page[1]))
			}
		}
		leave := nodetest.JoinGroup(t, s.node.KafkaAddr(), kind, name, "t")
		check([][2]string{
			{"/groups", "NAME KIND " + state("Stable") + " 1 1"},
			{"/find?q=-g", "NAME"},
			{"/group?name=NAME", "KIND group · " + state("Stable") + " · 1 member"},
			{"/group?name=NAME", " joined kgo "},
			{"/group/offsets?name=NAME&topic=t&to=1", "Stop its 1 member first"},
			{"/group/delete?name=NAME", "Stop its 1 member first"},
		})
		leave()
		form := s.fields(s.page("/group/offsets?topic=t&to=1&name="+name), "/group/offsets")
		if status, body := s.ask("POST", "/group/offsets", form); status != http.StatusOK {
			t.Fatalf("%s is not moved: %d\n%s", name, status, body)
		}
		check([][2]string{
			{"/groups", "NAME KIND " + state("Empty") + " 0 1 2"},
			{"/group?name=NAME", "KIND group · " + state("Empty") + " · 2 records behind"},
			{"/topic/groups?name=t", "NAME " + state("Empty") + " 1 2"},
			{"/group/offsets?name=NAME&to=start", "reads up to 1 record again"},
			{"/group/delete?name=NAME", "This deletes 1 group with 1 offset"},
		})
		if status, body := s.ask("POST", "/group/delete", s.confirmation("/group/delete", "name="+name, "typed", name)); status != http.StatusOK {
			t.Fatalf("%s is not deleted: %d\n%s", name, status, body)
		}
		s.reads("/groups", "There is no group yet")
	}
}

func TestAQueueAtALimitSaysSoOnItsPageAndInTheMetrics(t *testing.T) {
	long.TestOrRace(t)
	s := serve(t)
	s.topic("t", 1)
	for range 101 {
		s.write(&kgo.Record{Topic: "t"})
	}
	s.must(s.Alter(t.Context(), kmsg.ConfigResourceTypeGroupConfig, []string{"w"},
		kadm.AlterConfig{Name: config.ShareOffsetReset, Value: new("earliest")}, kadm.AlterConfig{Name: config.ShareMaxLocks, Value: new("100")}))
	worker, err := kgo.NewClient(kgo.SeedBrokers(s.node.KafkaAddr()), kgo.ShareGroup("w"), kgo.ConsumeTopics("t"),
		kgo.ShareMaxRecords(100), kgo.ShareMaxRecordsStrict())
	s.must(err)
	defer worker.Close()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	if n := worker.PollFetches(ctx).NumRecords(); n != 100 {
		t.Fatalf("the worker has %d jobs", n)
	}
	s.reads("/group?name=w", "jobs of t-0 are held back by the limit on locks")
	s.reads("/metrics", `chronik_share_limited_partitions{group="w",limit="locks",topic="t"} 1`)
}
