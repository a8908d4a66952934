package console

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestCandidatesAreTheHighestSamplesAndThenTheUnknown(t *testing.T) {
	sampled := map[string]int64{"a-idle": 0, "low": 1, "z-high": 9}
	names := []string{"a-idle", "low", "new", "z-high"}
	if got := candidates(names, sampled); !slices.Equal(got, []string{"z-high", "low", "new", "a-idle"}) {
		t.Errorf("%v", got)
	}

	for i := range 1000 {
		names = append(names, fmt.Sprint("many-", i))
	}
	if got := candidates(names, sampled); len(got) != lagCandidates || got[0] != "z-high" {
		t.Errorf("%v", got)
	}
}

var groupLink = regexp.MustCompile(`href="/group\?name=([^"]*)"`)

// listsGroups waits until the overview lists exactly some groups.
func (s *site) listsGroups(want ...string) {
	s.t.Helper()
	s.must(poll.Every(20*time.Millisecond).For(bound).Retry(s.t.Context(), func() error {
		var got []string
		for _, match := range groupLink.FindAllStringSubmatch(s.page("/"), -1) {
			got = append(got, match[1])
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("the overview lists %v, want %v", got, want)
		}
		return nil
	}))
}

func TestTheOverviewListsTheVisibleGroupsThatLagMost(t *testing.T) {
	const records = 2 * lagCandidates
	s := serve(t, enforced)
	for _, topic := range []string{"hers", "covert"} {
		s.topic(topic, 1)
		var all []*kgo.Record
		for range records {
			all = append(all, &kgo.Record{Topic: topic})
		}
		s.write(all...)
	}

	s.commit("idle", "hers", records)
	s.commit("theirs", "hers", 0)
	s.listsGroups("theirs")

	// The groups that lag most come last by name. The others lag in a topic that ann may not see.
	name := func(i int) string { return fmt.Sprintf("g%02d", i) }
	var byLag []string
	for i := range lagCandidates + 10 {
		s.commit(name(i), "hers", int64(records-1-i))
		s.permit(auth.Allow, auth.Describe, auth.Group, name(i), "*")
		byLag = slices.Insert(byLag, 0, name(i))
	}
	node.RecordHistory(s.node, time.Now())
	s.listsGroups(append([]string{"theirs"}, byLag[:laggingRows-1]...)...)

	for i := range lagCandidates {
		s.commit(name(i), "covert", 0)
	}
	node.RecordHistory(s.node, time.Now())
	s.permit(auth.Allow, auth.Describe, auth.Topic, "hers", "*")
	s.logIn("ann")
	s.listsGroups(byLag[:memberRows]...)

	s.permit(auth.Allow, auth.Describe, auth.Cluster, auth.ClusterName, "*")
	s.listsGroups(byLag[:laggingRows]...)
	if body := s.page("/"); !strings.Contains(body, `"behind">30<`) {
		t.Errorf("the highest lag is not 30:\n%s", body)
	}
}
