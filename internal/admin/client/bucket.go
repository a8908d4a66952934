package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Bucket is the state of a cluster's tiered storage and backups.
type Bucket struct{ adminapi.BucketStatus }

// ErrNoBucket is returned if the cluster's response has no information about object storage.
var ErrNoBucket = errors.New("the cluster has no object storage, or you may not describe the cluster: start all nodes with --remote-url")

// DescribeBucket asks the cluster about its bucket.
func (s *Cluster) DescribeBucket(ctx context.Context) (*Bucket, error) {
	return describeTagged[Bucket](ctx, s, adminapi.BucketTag, nil, ErrNoBucket)
}

// ScheduledBackups returns the ages of the backups that the schedule replaces, the oldest first. It returns none if the
// cluster does not tell.
func (s *Cluster) ScheduledBackups(ctx context.Context) (ages []time.Duration) {
	bucket, err := s.DescribeBucket(ctx)
	if err != nil {
		return nil
	}

	for _, b := range bucket.Backups {
		if b.InRotation() {
			ages = append(ages, s.now().Sub(b.Began))
		}
	}
	return ages
}

// DescribeTopicInBucket is DescribeBucket with the problems of only one topic, and of the nodes.
func (s *Cluster) DescribeTopicInBucket(ctx context.Context, topic string) (adminapi.BucketUsage, error) {
	q := adminapi.BucketQuery{Topic: topic}
	st, err := describeTagged[adminapi.BucketStatus](ctx, s, adminapi.BucketTag, q, ErrNoBucket)
	if err != nil {
		return adminapi.BucketUsage{}, err
	}
	return st.BucketUsage, nil
}

// Execute has the cluster begin or delete a backup, or restore a topic.
func (s *Cluster) Execute(ctx context.Context, cmd adminapi.BucketCommand) error {
	result, err := executeTagged[adminapi.BucketResult](ctx, s, adminapi.BucketTag, cmd, ErrNoBucket)
	if err == nil && result.Error != "" {
		err = resultError(result.Error)
	}
	return err
}

// RepairObject has a replica upload an object of a backup again.
func (s *Cluster) RepairObject(ctx context.Context, backup string, object adminapi.BackupObject) error {
	return s.Execute(ctx, adminapi.BucketCommand{From: backup, Repair: &object})
}

var errNoPreview = errors.New("the cluster can't preview a restore: it has no object storage")

// PreviewRestore returns what retention would delete of the topic that cmd restores. With an error
// the result is incomplete.
func (s *Cluster) PreviewRestore(ctx context.Context, cmd adminapi.BucketCommand) ([]adminapi.Expiry, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = true
	result, err := sendTagged[adminapi.BucketResult](ctx, s, req, adminapi.BucketTag, cmd, errNoPreview)
	if err != nil {
		return nil, err
	}
	if result.Error != "" {
		err = resultError(result.Error)
	}
	return result.Expiring, err
}

// Summary is one line about the bucket.
func (b *Bucket) Summary() string {
	last := "there is no backup"
	if done, ok := objformat.LastDone(b.Backups); ok {
		last = fmt.Sprintf("the last backup, %s, is %v old", done.Name, max(time.Since(done.Began), 0).Round(time.Second))
	} else if b.Unlisted != "" {
		last = "the backups are unknown"
	}
	return fmt.Sprintf("%s in the bucket; %s only on the nodes, of which %s wait for their upload; %s", Size(b.InBucket),
		Size(b.OnlyLocal), Size(b.Waiting), last)
}

// maxGapTopics bounds the topics that BucketProblems names.
const maxGapTopics = 20

// BucketProblems returns a line for each listed problem. If there are more, a last line counts them,
// and names the topics that have lost records.
func BucketProblems(u adminapi.BucketUsage) []string {
	if u.MoreProblems == 0 {
		return u.Problems
	}
	last := fmt.Sprintf("and %d more, which the nodes' logs name", u.MoreProblems)
	var topics []string
	for i, topic := range slices.Sorted(maps.Keys(u.Gaps)) {
		if i == maxGapTopics {
			topics = append(topics, fmt.Sprintf("and those of %d more topics", len(u.Gaps)-i))
			break
		}
		topics = append(topics, fmt.Sprintf("%d of %s", len(u.Gaps[topic]), topic))
	}
	if len(topics) > 0 {
		last += "; partitions with lost records: " + strings.Join(topics, ", ")
	}
	return append(slices.Clone(u.Problems), last)
}
