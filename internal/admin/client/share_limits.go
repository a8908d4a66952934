package client

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// queueLimits explains the limits that hold back delivery to a share group, by the names of share.Limit.
var queueLimits = map[string]string{
	"locks":   "the workers hold as many jobs as " + config.ShareMaxLocks + " allows. If that persists, have them acknowledge sooner, or raise it",
	"retries": "too many jobs wait for a retry, so only the oldest are delivered. Fix the cause of the failures, or lower " + config.ShareRedeliveryDelay,
	"letters": "too many dead letters wait to be written, so only the oldest jobs are delivered. chronik cluster status says why they wait",
	"memory": "the partition's memory for share groups is full, and this group has used up its budget. Fix the groups " +
		"that have many retries or dead letters, or delete those that are not used",
	"waiting": "so many jobs wait for their time or key that those behind them are late. None is lost. " +
		"Use a topic with more partitions, or one of its own for the jobs that wait long",
	"decoding": "a batch can't be decoded, so the jobs behind it are late. Give the nodes more memory, or skip it with " +
		"chronik group seek",
	"failover": "a leader has failed, so the older jobs wait until its locks expire (" + config.ShareLockDuration + "). No action is needed",
	"sessions": "the node refuses workers, because it has too many share sessions. Stop idle workers, or raise " + config.ShareMaxSessions,
	"groups":   "the partition has reached its limit of share groups. Delete unused ones",
}

// limitOf returns the limit that a node has named for a partition, or "".
func limitOf(tags *kmsg.Tags) string {
	name, _ := adminapi.Bytes(tags, adminapi.QueueLimitTag)
	return string(name)
}

// partitionsByLimit returns the partitions in which a share group has reached each limit.
func partitionsByLimit(partitions []PartitionLag) map[string]Named {
	limited := map[string]Named{}
	for _, p := range partitions {
		if p.Limit != "" {
			limited[p.Limit] = append(limited[p.Limit], PartitionName(p.Topic, p.Partition))
		}
	}
	return limited
}

// limitStatuses returns a status for each limit that a share group has reached.
func limitStatuses(partitions []PartitionLag) (statuses []string) {
	limited := partitionsByLimit(partitions)
	for _, limit := range slices.Sorted(maps.Keys(limited)) {
		why := cmp.Or(queueLimits[limit], "a later release of this program explains it")
		statuses = append(statuses, fmt.Sprintf("jobs of %s are held back by the limit on %s: %s.", limited[limit], limit, why))
	}
	return statuses
}

// LimitNotes returns a note for each limit that holds back a group's jobs. It leaves out the limit on locks, which a
// healthy queue reaches whenever its workers are busy.
func (q Queue) LimitNotes(group string) (notes []QueueNote) {
	limited := partitionsByLimit(q)
	delete(limited, "locks")
	for _, limit := range slices.Sorted(maps.Keys(limited)) {
		notes = append(notes, QueueNote{
			What:   fmt.Sprintf("share group %q is held back in %s by the limit on %s", group, limited[limit], limit),
			Advice: "chronik group describe explains the limit.",
		})
	}
	return notes
}
