package console

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/history"
)

func TestAGroupsPageHasOneLagWithTotalsAndTimes(t *testing.T) {
	const wide = 40
	s := serve(t, enforced)
	base := time.Now().UTC().Add(-time.Hour)
	at := func(offset int) time.Time { return base.Add(time.Duration(offset) * time.Minute) }

	offsets := kadm.Offsets{}
	for topic, partitions := range map[string]int32{"wide": wide, "trimmed": 1} {
		s.topic(topic, partitions)
		var records []*kgo.Record
		for p := range partitions {
			offsets.AddOffset(topic, p, 1, -1)
			for offset := range 3 {
				records = append(records, &kgo.Record{Topic: topic, Partition: p, Timestamp: at(offset)})
			}
		}
		s.write(records...)
	}
	s.must(s.Admin.CommitAllOffsets(t.Context(), "g", offsets))

	trim := kadm.Offsets{}
	trim.AddOffset("trimmed", 0, 2, -1)
	_, err := s.Admin.DeleteRecords(t.Context(), trim)
	s.must(err)

	// The lag grows after the newest sample.
	node.RecordHistory(s.node, history.Latest(time.Now()))
	s.write(&kgo.Record{Topic: "trimmed"})

	const page = "/group?name=g"
	s.reads(page, "82 records behind")
	s.reads(page, "Records behind 100 peak 82 ")
	s.reads(page, "Topic Partitions Lag wide 40 80 trimmed 1 2 ")
	s.reads(page, "trimmed 0 1 4 2 "+at(2).Format(time.DateTime))
	if n := strings.Count(s.page(page), at(1).Format(time.DateTime)); n != wide {
		t.Errorf("%d of %d partitions have the time of their oldest unread record", n, wide)
	}
	if body := s.page(page + "&topic=trimmed"); strings.Contains(body, `data-key="wide-0"`) || !strings.Contains(body, `data-key="trimmed-0"`) {
		t.Errorf("the partitions of one topic:\n%s", body)
	}

	s.permit(auth.Allow, auth.Describe, auth.Group, "g", "*")
	s.permit(auth.Allow, auth.Describe, auth.Topic, "wide", "*")
	s.permit(auth.Allow, auth.Read, auth.Topic, "trimmed", "*")
	s.logIn("ann")
	s.reads(page, "needs the permission read on wide.")
	s.reads(page, at(2).Format(time.DateTime))
	s.reads(page, "wide 0 1 3 2 – &gt;") // A time lag needs no such permission.
}

func TestMembersWithTheSameClientIDAreToldApartByHost(t *testing.T) {
	got := memberLabels([]client.Member{
		{Member: "a", Client: "rdkafka", Host: "/10.0.0.1"},
		{Member: "b", Client: "rdkafka", Host: "/10.0.0.2"},
		{Member: "c", Client: "billing-1", Host: "/10.0.0.3"},
		{Member: "d", Host: "/10.0.0.4"},
	})
	want := map[string]string{"a": "rdkafka 10.0.0.1", "b": "rdkafka 10.0.0.2", "c": "billing-1", "d": "10.0.0.4"}
	if !maps.Equal(got, want) {
		t.Errorf("%v", got)
	}
}
