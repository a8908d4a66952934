package link

import (
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// The link of these tests is named "l". Its topics have two partitions, with the Raft groups 1 and 2.
var (
	topicID  = uuid.UUID{1}
	sourceID = uuid.UUID{2}
)

func mirrorIn(stage metadata.MirrorStage) *metadata.Mirror {
	return &metadata.Mirror{Link: "l", Cluster: "source", Topic: sourceID, Stage: stage, Version: 5, Round: 1}
}

// topicWith returns a topic, which is an ordinary one if m is nil.
func topicWith(name string, m *metadata.Mirror) *metadata.Topic {
	partitions := []*metadata.Partition{{Index: 0, Group: 1}, {Index: 1, Group: 2}}
	return &metadata.Topic{Name: name, ID: topicID, Partitions: partitions, Mirror: m}
}

func imageOf(topics ...*metadata.Topic) *metadata.Image {
	edit := metadata.Empty().Topics.Edit()
	for _, t := range topics {
		edit.Put(t.Name, t)
	}
	return &metadata.Image{ClusterID: "here", Topics: edit.Map()}
}

// reportsWith returns the reports on a mirror whose partitions end at 10 and 20. edit changes the second.
func reportsWith(edit func(*report)) reports {
	second := report{Term: 1, Round: 1, Active: true, End: 20, Stable: 20, Copied: 20}
	if edit != nil {
		edit(&second)
	}
	return reports{1: {Term: 1, Round: 1, Active: true, End: 10, Stable: 10, Copied: 10}, 2: second}
}

func earlierRound(r *report) { r.Round = 0 }

// checkError fails unless an error has some words, or is nil if none are given. The words begin with
// "permanent: " if, and only if, the error must be permanent.
func checkError(t *testing.T, name string, err error, want string) {
	t.Helper()
	words, permanent := strings.CutPrefix(want, "permanent: ")
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), words) {
		t.Errorf("%s: the error is %v, want %q", name, err, words)
	}
	if isPermanent(err) != permanent {
		t.Errorf("%s: that %v is permanent is %t, want %t", name, err, !permanent, permanent)
	}
}

// checkFindings fails unless an outcome has some words, or is empty if none are given.
func checkFindings(t *testing.T, name string, o outcome, words string) {
	t.Helper()
	got := strings.Join(slices.Concat(o.problems, o.notes), "\n")
	if (got == "") != (words == "") || !strings.Contains(got, words) {
		t.Errorf("%s: the findings are %q, want %q", name, got, words)
	}
}

func TestTheReportOfTheLaterLeaderCounts(t *testing.T) {
	deposed := Response{Reports: reports{1: {Term: 3, End: 10}}}
	present := Response{Reports: reports{1: {Term: 4, End: 8}}}
	for _, all := range [][]Response{{deposed, present}, {present, {}, deposed}} {
		if got := joinResponses(all).Reports[1]; got.Term != 4 {
			t.Errorf("%+v was chosen among %+v", got, all)
		}
	}
}
