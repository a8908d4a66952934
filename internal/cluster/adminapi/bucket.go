package adminapi

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// BucketQuery narrows a BucketStatus.
type BucketQuery struct {
	// Topic, unless it is empty, leaves out the figures and problems of all other topics.
	Topic string `json:",omitempty"`
}

// BucketUsage sums up the object storage use of partitions, as their leaders report it. Sizes are in bytes.
type BucketUsage struct {
	InBucket int64 `json:"in_bucket"`
	// OnlyLocal is the size of the records that are not in the bucket. Waiting is the part of OnlyLocal that belongs
	// to tiered topics, and so awaits upload.
	OnlyLocal int64 `json:"only_local"`
	Waiting   int64 `json:"waiting"`
	// Overdue is the longest upload delay of any partition, in seconds.
	Overdue int64 `json:"overdue_seconds"`
	// Restoring counts the partitions that serve no clients yet, because they are being restored.
	Restoring int `json:"restoring"`
	// Problems lists the first few object storage errors.
	Problems []string `json:"problems,omitempty"`
	// MoreProblems counts the errors that Problems leaves out.
	MoreProblems int `json:"more_problems,omitempty"`
	// Losses has the first few problems that report records which neither the bucket nor the leader
	// has. Other problems do not crowd them out.
	Losses []string `json:"losses,omitempty"`
	// Gaps has all partitions with such a loss, by topic and in no order.
	Gaps map[string][]int32 `json:"gaps,omitempty"`
	// Topic repeats BucketQuery.Topic.
	Topic string `json:"topic,omitempty"`
	// Partitions is the partition count of Topic. Serving counts the partitions of Topic that have a leader and are
	// not being restored. Both are 0 without a Topic.
	Partitions int `json:"partitions,omitempty"`
	Serving    int `json:"serving,omitempty"`
}

const maxProblems = 5

// Add adds the figures of other partitions.
func (u *BucketUsage) Add(o BucketUsage) {
	u.InBucket, u.OnlyLocal, u.Waiting = u.InBucket+o.InBucket, u.OnlyLocal+o.OnlyLocal, u.Waiting+o.Waiting
	u.Overdue, u.Restoring = max(u.Overdue, o.Overdue), u.Restoring+o.Restoring
	u.Serving += o.Serving
	listed := min(len(o.Problems), maxProblems-len(u.Problems))
	u.Problems = append(u.Problems, o.Problems[:listed]...)
	u.MoreProblems += o.MoreProblems + len(o.Problems) - listed
	u.Losses = append(u.Losses, o.Losses[:min(len(o.Losses), maxProblems-len(u.Losses))]...)
	for topic, partitions := range o.Gaps {
		if u.Gaps == nil {
			u.Gaps = map[string][]int32{}
		}
		u.Gaps[topic] = append(u.Gaps[topic], partitions...)
	}
}

// BucketStatus is the state of a cluster's object storage, aggregated over the nodes that respond.
type BucketStatus struct {
	BucketUsage
	Backups []objformat.Backup `json:"backups"` // the oldest first
	// Unlisted is the reason why the node has never been able to list the backups.
	Unlisted string `json:"unlisted,omitempty"`
	// Interval is backup.interval.ms.
	Interval int64 `json:"backup_interval_ms"`
}

// BucketCommand requests one backup or restore operation.
type BucketCommand struct {
	// Create and Delete are names of backups.
	Create, Delete string `json:",omitempty"`
	// Restore names the topic to restore, which is either in the backup named From or a deleted topic. As is the name
	// that the restored topic gets.
	Restore, From, As string `json:",omitempty"`
	// Configs override some configs of the restored topic.
	Configs map[string]string `json:",omitempty"`
	// Repair names an object of the backup From, which a replica is to upload again.
	Repair *BackupObject `json:",omitempty"`
}

// BackupObject names the object of a backup that holds an offset. Topic is the name that the backup has for the topic.
type BackupObject struct {
	Topic     string
	Partition int32
	Offset    int64
}

func (o BackupObject) String() string { return fmt.Sprintf("%s-%d@%d", o.Topic, o.Partition, o.Offset) }

// BucketResult is the answer to a BucketCommand.
type BucketResult struct {
	Error string `json:",omitempty"`
	// Expiring forecasts what retention would delete. It is set for a dry run of a restore.
	Expiring []Expiry `json:"Expiring,omitempty"`
}

// Expiry says how much of a topic its retention deletes right after a restore. The figures count
// offsets. They are estimates, because retention deletes whole segments.
type Expiry struct {
	Topic    string `json:"topic"`
	Expired  int64  `json:"expired"`
	Restored int64  `json:"restored"`
}

func (e Expiry) String() string {
	return fmt.Sprintf("retention will delete about %d of the %d restored records of %s", e.Expired, e.Restored, e.Topic)
}
