package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/config"
)

// queueRisks explains why retention will remove unfinished jobs, by the values of share.Risk.
var queueRisks = map[string]string{
	"size": "the log has grown by more than half of the topic's retention.bytes since the oldest. Raise that, or finish them",
	"age":  "the oldest has used up four fifths of its time. Finish it, or give it more time with the group's " + config.ShareKeep,
	"delay": "the group's " + config.ShareDeliveryDelay + " is longer than the retention.ms that the topic's policy allows. " +
		"Shorten it, or change the policy",
}

// riskStatuses returns a status for each cause for which retention will remove a group's jobs.
func riskStatuses(partitions []PartitionLag) (statuses []string) {
	atRisk := map[string]Named{}
	for _, p := range partitions {
		if p.Risk != "" {
			atRisk[p.Risk] = append(atRisk[p.Risk], PartitionName(p.Topic, p.Partition))
		}
	}
	for _, risk := range slices.Sorted(maps.Keys(atRisk)) {
		statuses = append(statuses, fmt.Sprintf("retention will delete unfinished jobs of %s: %s.", atRisk[risk], cmp.Or(queueRisks[risk], risk)))
	}
	return statuses
}

// Waiting describes how many jobs of a share group wait for their delivery time, or for an earlier job with the same
// key. It returns "" if no job waits.
func (d GroupDetail) Waiting() string {
	var scheduled, blocked int64
	for _, p := range d.Partitions {
		scheduled += p.Scheduled
		blocked += p.Blocked
	}
	if scheduled+blocked == 0 {
		return ""
	}
	return fmt.Sprintf("%d for their time, %d for an earlier job with their key", scheduled, blocked)
}

// OrderWarnings returns a warning for each ordered share group that further partitions of a topic would
// affect, as far as the user may see them.
func (s *Cluster) OrderWarnings(ctx context.Context, topic string) (warnings []string) {
	groups, _ := s.Groups(ctx, nil, []string{ShareGroup}) // The change does not depend on the warning.
	for _, r := range s.shareReaders(ctx, groups, topic, []int32{0}) {
		if order, _ := s.GroupConfig(ctx, r.Group, config.ShareOrder); order == "key" {
			warnings = append(warnings, fmt.Sprintf("Share group %q consumes %s with per-key ordering. With more "+
				"partitions, a key's new jobs can overtake its unfinished ones.", r.Group, topic))
		}
	}
	return warnings
}

// NoteUnkept emits a note for each topic whose jobs a group's new share.keep.unfinished does not yet protect from
// retention, because the topic does not exist or the group has not read it.
func (s *Cluster) NoteUnkept(ctx context.Context, group string, changes []kadm.AlterConfig) {
	i := slices.IndexFunc(changes, func(c kadm.AlterConfig) bool { return c.Name == config.ShareKeep && c.Value != nil })
	if i < 0 {
		return
	}
	kept, _ := config.ParseKept(*changes[i].Value)
	starts, _ := s.shareOffsets(ctx, group) // A new group has none.
	for _, topic := range kept.Topics() {
		if _, err := s.Topic(ctx, topic); errors.Is(err, kerr.UnknownTopicOrPartition) {
			s.Note(fmt.Sprintf("there is no topic %s, whose jobs the group is to keep", topic))
		} else if len(starts[topic]) == 0 {
			s.Note(fmt.Sprintf("the jobs of %s are kept once the group reads it. If no worker has run yet, begin now with: "+
				"chronik group seek %s --share --topic %s --to start --execute", topic, Quoted(group), topic))
		}
	}
}
