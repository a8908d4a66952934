package console

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
)

func TestTablesAreSortedAcrossTheirPages(t *testing.T) {
	s := serve(t)
	var names []string
	for i := range perPage + 1 {
		names = append(names, fmt.Sprintf("t%03d", i))
	}
	_, err := s.Admin.CreateTopics(t.Context(), 1, 1, nil, names...)
	s.must(err)
	s.write(&kgo.Record{Topic: "t100"})
	s.commit("a", "t100", 1)
	s.commit("b", "t100", 0)
	const first = `<tbody><tr data-key=`
	s.shows("/topics", first+`"t000"`, `href="?sort=-records"`)
	s.shows("/topics?sort=-records", first+`"t100"`, `aria-sort="descending"><a href="?sort=records"`, "from=100&sort=-records")
	s.shows("/topics?sort=-name&find=t05", first+`"t059"`)
	s.shows("/groups?sort=-lag", first+`"b"`)
	s.shows("/topic/groups?name=t100&sort=lag", first+`"a"`)
	o, err := diagnose.ReadOverview(t.Context(), s.Cluster)
	s.must(err)
	all := o.Report().Partitions
	s.shows("/", fmt.Sprint(all, " partitions"), fmt.Sprint(all-len(names), " of them internal"))
}

func TestATopicIsCreatedWithItsSettings(t *testing.T) {
	s := serve(t)
	for form, want := range map[string]int{"name=t&replicas=1&retention=2h&compact=1": 200, "name=u&retention=7": 400,
		"name=u&retention=soon": 400, "name=u&replicas=3": 400, "name=u&replicas=x": 400} {
		values, _ := url.ParseQuery(form)
		if status, body := s.ask("POST", "/topics", values); status != want {
			t.Errorf("%s: %d\n%s", form, status, body)
		}
	}
	s.shows("/topics", ">compacted<")
	all, err := s.DescribeTopics(t.Context(), []string{"t"}, false)
	s.must(err)
	if c := all[0].Configs; len(c) != 2 || *c[0].Value != "compact,delete" || *c[1].Value != "7200000" {
		t.Errorf("%+v", c)
	}
}

func TestTheOffsetOfOnePartitionMoves(t *testing.T) {
	s := serve(t)
	s.topic("t", 2)
	s.write(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t", Partition: 1})
	s.commit("g", "t", 0)
	const page = "/group/offsets?name=g&to=end&partition=1"
	s.shows(page, "--to-offsets t:1@1 --execute -b "+s.node.ClientAddr())
	s.ask("POST", "/group/offsets", s.fields(s.page(page), "/group/offsets"))
	if all, err := s.Admin.FetchOffsets(t.Context(), "g"); err != nil || all["t"][0].At != 0 || all["t"][1].At != 1 {
		t.Errorf("%v, %v", all, err)
	}
}

func TestATopicThatWasShownEmptyIsNotDeletedWithRecords(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	form := s.fields(s.page("/topic/delete?name=t"), "/topic/delete")
	form.Set("typed", "t")

	s.write(&kgo.Record{Topic: "t", Value: []byte("new")})
	if status, body := s.ask("POST", "/topic/delete", form); status != 409 {
		t.Errorf("status %d\n%s", status, body)
	}
}
