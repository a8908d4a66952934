package link

import (
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

func TestOnlyATopicWithTheRecordsOfItsCopyIsAdopted(t *testing.T) {
	endsAt := func(stable, end int64) reports {
		return reports{1: {End: 10, Stable: 10}, 2: {End: end, Stable: stable}}
	}
	promoted := metadata.Mirror{Ends: []int64{10, 20}}
	for _, c := range []struct {
		name     string
		promoted metadata.Mirror
		here     reports
		refusal  string
	}{
		{"the same records", promoted, endsAt(20, 20), ""},
		{"more records", promoted, endsAt(23, 23), "t-1 has 3 offsets that its copy lacks"},
		{"more in both", promoted, reports{1: {End: 11, Stable: 11}, 2: {End: 23, Stable: 23}}, "--partition 1 --from 20"},
		{"fewer records", promoted, endsAt(19, 19), "t-1 has lost records"},
		{"an open transaction", promoted, endsAt(20, 23), "t-1 has an open transaction"},
		{"no leader", promoted, reports{}, "t-0 has no leader"},
		{"the copy had failed", metadata.Mirror{Ends: promoted.Ends, Failed: true}, endsAt(20, 20), "had failed"},
		{"the copy lacked a partition", metadata.Mirror{Ends: []int64{10}}, endsAt(20, 20), "lacked partitions"},
	} {
		checkError(t, c.name, checkAdoptable(topicWith("t", nil), &c.promoted, c.here, nil), c.refusal)
	}

	protected := policy.NewSet(policy.Policy{Prefix: "t", Protect: []policy.Protection{policy.Deletion}})
	err := checkAdoptable(topicWith("t", nil), &metadata.Mirror{Failed: true}, nil, protected)
	checkError(t, "a protected topic", err, `after removing deletion from protect in the topic policy for "t", delete the topic`)
}

func TestOnlyTheOriginalOfAPromotedMirrorCanBeAdopted(t *testing.T) {
	md := &sourceMetadata{topics: map[string]*sourceTopic{"t": {id: sourceID}}}
	for _, c := range []struct {
		name   string
		theirs metadata.Mirror
		want   int
	}{
		{"promoted", metadata.Mirror{Cluster: "here", Topic: topicID, Stage: metadata.Promoted}, 1},
		{"still a mirror", metadata.Mirror{Cluster: "here", Topic: topicID, Stage: metadata.Promoting}, 0},
		{"of an earlier topic", metadata.Mirror{Cluster: "here", Topic: uuid.UUID{9}, Stage: metadata.Promoted}, 0},
		{"of another cluster", metadata.Mirror{Cluster: "third", Topic: topicID, Stage: metadata.Promoted}, 0},
	} {
		got := promotedAtSource(imageOf(topicWith("t", nil)), md, map[string]*metadata.Mirror{"t": &c.theirs})
		if len(got) != c.want {
			t.Errorf("%s: %v can be adopted", c.name, namesOf(got))
		}
	}
}

func TestAdoptingAllSucceedsAfterAllTopicsWereDeleted(t *testing.T) {
	c := &command{img: imageOf()}
	c.All = true
	c.change.Link = &metadata.Link{LinkSettings: metadata.LinkSettings{Topics: ".*"}, Paused: true}
	md := &sourceMetadata{topics: map[string]*sourceTopic{"t": {id: sourceID}}}
	theirs := map[string]*metadata.Mirror{"t": {Cluster: "here", Topic: topicID, Stage: metadata.Promoted}}
	checkError(t, "adopt", c.planAdoption(md, theirs, nil, nil), "")
	checkFindings(t, "adopt", c.outcome, "is paused")
}
