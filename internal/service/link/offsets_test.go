package link

import (
	"slices"
	"testing"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
)

func TestWhichOffsetsAreCopied(t *testing.T) {
	const none = -1
	unstable := kerr.UnstableOffsetCommit.Code
	lacksOne := func(r *report) { r.Copied = 19 }
	for _, c := range []struct {
		name    string
		offset  int64
		code    int16
		here    func(*report) // the source ends at 20
		final   bool
		want    int64
		refusal string
	}{
		{"within the mirror", 15, 0, nil, false, 15, ""},
		{"beyond its end", 20, 0, lacksOne, false, 19, ""},
		{"no offset", -1, 0, nil, false, none, ""},
		{"the mirror has failed", 15, 0, func(r *report) { r.Failed = true }, false, none, ""},
		{"it has no leader", 15, 0, earlierRound, false, none, ""},
		{"the last pass", 20, 0, nil, true, 20, ""},
		{"the last pass without a leader", 15, 0, earlierRound, true, none, "t-1 has no leader"},
		{"the last pass with an outdated report", 20, 0, lacksOne, true, none, "t-1 has no leader"},
		{"an open transaction has committed one", 15, unstable, nil, true, none, "UNSTABLE_OFFSET_COMMIT"},
	} {
		topic := topicWith("t", mirrorIn(metadata.Draining))
		topic.Mirror.Ends = []int64{10, 20}
		md := &sourceMetadata{topics: map[string]*sourceTopic{"t": {id: sourceID}}}
		pass, err := newOffsetPass([]*metadata.Topic{topic}, md, reportsWith(c.here), c.final)
		if err != nil {
			t.Fatal(err)
		}
		committed := []kmsg.OffsetFetchResponseGroupTopicPartition{
			{Partition: 1, Offset: c.offset, LeaderEpoch: 7, Metadata: new("m"), ErrorCode: c.code},
		}
		got, err := pass.convert(&kmsg.OffsetFetchResponseGroup{Group: "g", Topics: []kmsg.OffsetFetchResponseGroupTopic{
			{Topic: "other", Partitions: committed}, {Topic: "t", Partitions: committed},
		}}, false)
		checkError(t, c.name, err, c.refusal)
		var want []group.Copied
		if c.want != none {
			want = append(want, group.Copied{Version: 5, CommitPartition: group.CommitPartition{
				Topic: "t", TopicID: topicID, Partition: 1, Offset: c.want, Metadata: "m",
			}})
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %+v, want %+v", c.name, got, want)
		}
	}
}

func TestOffsetsOfATopicThatWasCreatedAgainAreNotCopied(t *testing.T) {
	topics := []*metadata.Topic{topicWith("t", mirrorIn(metadata.Copying))}
	md := &sourceMetadata{topics: map[string]*sourceTopic{"t": {id: uuid.UUID{9}}}}
	pass, err := newOffsetPass(topics, md, reportsWith(nil), false)
	if err != nil || len(pass.topics) > 0 {
		t.Errorf("an ordinary pass is %+v, %v; want one without topics", pass, err)
	}
	_, err = newOffsetPass(topics, md, reportsWith(nil), true)
	checkError(t, "the last pass", err, "and created again")
}
