package objformat

import (
	"regexp"
	"slices"
	"strings"
)

// Tag is the tagged field in which Chronik's own tools talk about the bucket, in JSON. In
// DescribeCluster it is empty or carries a Query, and the answer has a Status. In
// IncrementalAlterConfigs it carries a Command, and the answer has a Result.
const Tag = 0x63_6862

// Query narrows a Status. Release 0.4.0 ignores it.
type Query struct {
	// Topic, unless it is empty, leaves out the figures and problems of all other topics.
	Topic string `json:",omitempty"`
}

// Usage counts the records of partitions, each at its leader. Sizes are in bytes.
type Usage struct {
	InBucket int64 `json:"in_bucket"`
	// OnlyLocal is not in the bucket. Waiting is the part of it that belongs to tiered topics.
	OnlyLocal int64 `json:"only_local"`
	Waiting   int64 `json:"waiting"`
	// Overdue is for how many seconds a partition has been behind with its uploads, at most.
	Overdue int64 `json:"overdue_seconds"`
	// Restoring counts the partitions that serve no clients yet, because they are being restored.
	Restoring int `json:"restoring"`
	// Problems has the first few reasons for which work fails.
	Problems []string `json:"problems,omitempty"`
	// Losses has the first few problems that report records which neither the bucket nor the leader
	// has. Other problems do not crowd them out.
	Losses []string `json:"losses,omitempty"`
	// Topic repeats Query.Topic.
	Topic string `json:"topic,omitempty"`
}

// Lost is a part of the text of each loss. The commands of release 0.4.0 look for it.
const Lost = "objects are missing"

const maxProblems = 5

// Add adds the figures of other partitions.
func (u *Usage) Add(o Usage) {
	u.InBucket, u.OnlyLocal, u.Waiting = u.InBucket+o.InBucket, u.OnlyLocal+o.OnlyLocal, u.Waiting+o.Waiting
	u.Overdue, u.Restoring = max(u.Overdue, o.Overdue), u.Restoring+o.Restoring
	u.Problems = append(u.Problems, o.Problems[:min(len(o.Problems), maxProblems-len(u.Problems))]...)
	u.Losses = append(u.Losses, o.Losses[:min(len(o.Losses), maxProblems-len(u.Losses))]...)
}

// Answering returns u as the answer to q. It is that already unless it comes from release 0.4.0,
// which has only the texts of the problems to tell their topics and the losses by.
func (u Usage) Answering(q Query) Usage {
	if u.Topic == q.Topic {
		return u
	}
	own := regexp.MustCompile(`^(node |` + regexp.QuoteMeta(q.Topic) + `-)\d+: `)
	all := u.Problems
	u.Topic, u.Problems = q.Topic, nil
	for _, p := range all {
		if !own.MatchString(p) {
			continue
		}
		u.Problems = append(u.Problems, p)
		if strings.Contains(p, Lost) {
			u.Losses = append(u.Losses, p)
		}
	}
	return u
}

// Status is the state of a cluster's bucket, as far as its nodes answer.
type Status struct {
	Usage
	Backups []Backup `json:"backups"` // the oldest first
	// Unlisted says why the node has never got a listing of the backups.
	Unlisted string `json:"unlisted,omitempty"`
	// Interval is backup.interval.ms.
	Interval int64 `json:"backup_interval_ms"`
}

// LastDone returns the latest complete backup of those in a listing.
func LastDone(all []Backup) (b Backup, ok bool) {
	for _, b := range slices.Backward(all) {
		if b.State == Done {
			return b, true
		}
	}
	return b, false
}

// Command asks a cluster for one thing.
type Command struct {
	// Create and Delete are names of backups.
	Create, Delete string `json:",omitempty"`
	// Restore names a topic of the backup From, or a deleted one. As is its new name.
	Restore, From, As string `json:",omitempty"`
	// Configs replace some of its configs.
	Configs map[string]string `json:",omitempty"`
}

// Result is the answer to a Command.
type Result struct {
	Error string `json:",omitempty"`
}
