package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// kafkaID is a topic's id as Kafka's tools write it.
func kafkaID(id kadm.TopicID) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// Topic is a topic in the list of topics.
type Topic struct {
	Name        string `json:"name"`
	ID          string `json:"id"`
	Partitions  int    `json:"partitions"`
	Replication int    `json:"replication"`
	Internal    bool   `json:"internal"`
	Leaderless  int    `json:"leaderless"`
}

// Topics lists the topics that the user may see, by name. Internal topics are left out unless
// internal is set.
func (s *Cluster) Topics(ctx context.Context, internal bool) ([]Topic, error) {
	// kadm is bypassed, because its maps cost seven times as much with 10,000 topics.
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	rows := []Topic{}
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.Topic != nil && (internal || !t.IsInternal) {
			rows = append(rows, newTopic(t))
		}
	}
	sortBy(rows, func(t Topic) string { return t.Name })
	return rows, nil
}

func newTopic(t *kmsg.MetadataResponseTopic) Topic {
	row := Topic{Name: *t.Topic, ID: kafkaID(t.TopicID), Partitions: len(t.Partitions), Internal: t.IsInternal}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		row.Replication = max(row.Replication, len(p.Replicas))
		if p.Leader < 0 {
			row.Leaderless++
		}
	}
	return row
}

// Topic looks up a topic by name, bypassing the client's metadata cache.
func (s *Cluster) Topic(ctx context.Context, name string) (Topic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return Topic{}, err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].Topic == nil {
		return Topic{}, fmt.Errorf("topic %s: %w", name, kerr.UnknownTopicOrPartition)
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil && !errors.Is(err, kerr.LeaderNotAvailable) {
		return Topic{}, fmt.Errorf("topic %s: %w", name, err)
	}
	return newTopic(&resp.Topics[0]), nil
}

func (t *Topic) id() (id [16]byte, err error) {
	b, err := base64.RawURLEncoding.DecodeString(t.ID)
	if err != nil || copy(id[:], b) != len(id) {
		return id, fmt.Errorf("%q is not a topic id", t.ID)
	}
	return id, nil
}

// DeleteTopics deletes topics by their ids, so that newer topics of the same names are not affected. It returns the
// failures by name.
func (s *Cluster) DeleteTopics(ctx context.Context, topics []Topic) (map[string]error, error) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = int32(min(s.Timeout.Milliseconds(), math.MaxInt32))
	names := map[[16]byte]string{}
	for _, t := range topics {
		id, err := t.id()
		if err != nil {
			return nil, err
		}
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{TopicID: id})
		names[id] = t.Name
	}

	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}

	failures := map[string]error{}
	for _, r := range resp.Topics {
		failures[names[r.TopicID]] = ResponseError(r.ErrorCode, r.ErrorMessage)
	}
	return failures, nil
}

// Totals are the numbers of records and bytes in a topic. Records counts offsets, so it is too high
// if records were compacted away. -1: unknown.
type Totals struct {
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"`
}

// Totals returns the totals of some topics, as far as brokers answer. The bytes are unknown unless withSizes is set.
func (s *Cluster) Totals(ctx context.Context, names []string, withSizes bool) map[string]Totals {
	out := map[string]Totals{}
	if len(names) == 0 {
		return out
	}
	var v Survey
	var sizes map[record.TopicPartition]int64
	var all sync.WaitGroup
	all.Go(func() { v, _ = s.survey(ctx, names...) })
	all.Go(func() {
		if !withSizes {
			return
		}
		if topics, err := s.Admin.ListTopicsWithInternal(ctx, names...); err == nil {
			sizes = s.sizes(ctx, topics)
		}
	})
	all.Wait()
	for _, name := range names {
		t := Totals{-1, -1}
		for p, end := range v.Ends[name] {
			if start, ok := v.Starts.Lookup(name, p); ok && start.Err == nil && end.Err == nil {
				t.Records = max(t.Records, 0) + end.Offset - start.Offset
			}
			if n, ok := sizes[record.TopicPartition{Topic: name, Partition: p}]; ok {
				t.Bytes = max(t.Bytes, 0) + n
			}
		}
		out[name] = t
	}
	return out
}

// TopicDetail describes a topic.
type TopicDetail struct {
	Name       string      `json:"name"`
	ID         string      `json:"id"`
	Internal   bool        `json:"internal"`
	Partitions []Partition `json:"partitions"`
	Configs    []Config    `json:"configs"`
	// ConfigsHidden says that the user may not describe the configs. Configs is then nil.
	ConfigsHidden bool `json:"configs_hidden,omitempty"`
}

type Partition struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leader_epoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	Offline     []int32 `json:"offline"`
	Start       int64   `json:"start_offset"` // -1: unknown
	End         int64   `json:"end_offset"`   // -1: unknown
	Bytes       int64   `json:"bytes"`        // of the largest replica; -1: unknown
}

type Config struct {
	Name   string  `json:"name"`
	Value  *string `json:"value"`
	Source string  `json:"source"`
}

// DescribeTopics describes topics. As with Kafka's tool, it fails unless the user may describe all of them and their configs.
func (s *Cluster) DescribeTopics(ctx context.Context, names []string, allConfigs bool) ([]TopicDetail, error) {
	v, err := s.settledSurvey(ctx, names)
	if err != nil {
		return nil, err
	}
	return v.Describe(ctx, s, allConfigs)
}

// DescribePermittedTopics describes as much of some topics as the user may see. The error names the forbidden topics, and the
// others are returned with it.
func (s *Cluster) DescribePermittedTopics(ctx context.Context, names []string, allConfigs bool) ([]TopicDetail, error) {
	details, err := s.DescribeTopics(ctx, names, allConfigs)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return details, err
	}

	// kadm fails a whole request at the first denial, so each topic gets its own.
	var errs []error
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		one, err := s.describePermittedTopic(ctx, name, allConfigs)
		details = append(details, one...)
		errs = append(errs, err)
	}
	return details, errors.Join(errs...)
}

func (s *Cluster) describePermittedTopic(ctx context.Context, name string, allConfigs bool) ([]TopicDetail, error) {
	v, err := s.settledSurvey(ctx, []string{name})
	if errors.As(err, new(*kadm.AuthError)) {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if err != nil {
		return nil, err
	}

	details, err := v.Describe(ctx, s, allConfigs)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return details, err
	}

	details = v.DescribePartitions(ctx, s)
	for i := range details {
		details[i].Configs = nil
		details[i].ConfigsHidden = true
	}
	return details, nil
}

// settledSurvey looks up the offsets of topics that must all exist. Unlike survey, it waits for their leaders.
func (s *Cluster) settledSurvey(ctx context.Context, names []string) (v Survey, err error) {
	if v.Topics, err = s.Admin.ListTopicsWithInternal(ctx, names...); err != nil {
		return v, err
	}
	for _, t := range v.Topics.Sorted() {
		if t.Err != nil {
			return v, fmt.Errorf("%s: %w", t.Topic, t.Err)
		}
	}

	if v.Starts, err = s.Admin.ListStartOffsets(ctx, names...); err != nil {
		return v, err
	}
	v.Ends, err = s.Admin.ListEndOffsets(ctx, names...)
	return v, err
}

// Describe adds their configs and sizes to the topics.
func (v Survey) Describe(ctx context.Context, s *Cluster, allConfigs bool) ([]TopicDetail, error) {
	configs, err := s.Admin.DescribeTopicConfigs(ctx, v.Topics.Names()...)
	if err != nil {
		return nil, err
	}

	for _, r := range configs {
		if r.Err != nil {
			s.Note(fmt.Sprintf("the configs of %s are not shown: %s", r.Name, cmp.Or(r.ErrMessage, r.Err.Error())))
		}
	}
	return v.details(ctx, s, configs, allConfigs), nil
}

// DescribePartitions is Describe without the configs, which need a permission of their own.
func (v Survey) DescribePartitions(ctx context.Context, s *Cluster) []TopicDetail {
	return v.details(ctx, s, nil, false)
}

func (v Survey) details(ctx context.Context, s *Cluster, configs kadm.ResourceConfigs, allConfigs bool) []TopicDetail {
	topics, starts, ends := v.Topics, v.Starts, v.Ends
	sizes := s.sizes(ctx, topics)
	var out []TopicDetail
	for _, t := range topics.Sorted() {
		d := TopicDetail{Name: t.Topic, ID: kafkaID(t.ID), Internal: t.IsInternal, Configs: []Config{}}
		for _, p := range t.Partitions.Sorted() {
			row := Partition{Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: orEmpty(p.Replicas), ISR: orEmpty(p.ISR),
				Offline: orEmpty(p.OfflineReplicas), Start: -1, End: -1, Bytes: -1}
			if l, ok := starts.Lookup(t.Topic, p.Partition); ok && l.Err == nil {
				row.Start = l.Offset
			}
			if l, ok := ends.Lookup(t.Topic, p.Partition); ok && l.Err == nil {
				row.End = l.Offset
			}
			if n, ok := sizes[record.TopicPartition{Topic: t.Topic, Partition: p.Partition}]; ok {
				row.Bytes = n
			}
			d.Partitions = append(d.Partitions, row)
		}
		for _, r := range configs {
			if r.Name != t.Topic {
				continue
			}
			for _, c := range r.Configs {
				if allConfigs || c.Source == kmsg.ConfigSourceDynamicTopicConfig {
					d.Configs = append(d.Configs, Config{c.Key, c.Value, c.Source.String()})
				}
			}
		}
		slices.SortFunc(d.Configs, func(a, b Config) int { return strings.Compare(a.Name, b.Name) })
		out = append(out, d)
	}
	return out
}

// sizes returns the size of the largest replica of each partition, as far as brokers answer.
func (s *Cluster) sizes(ctx context.Context, topics kadm.TopicDetails) map[record.TopicPartition]int64 {
	const forbidden = "sizes are not shown, because they need the Describe permission on the cluster"

	out := map[record.TopicPartition]int64{}
	caller, err := s.Check(ctx, OnCluster(auth.Describe))
	if err == nil && slices.Contains(caller.Allowed, false) { // Each node would log a denial.
		s.Note(forbidden)
		return out
	}

	dirs, err := s.Admin.DescribeAllLogDirs(ctx, topics.TopicsSet())
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		s.Note(forbidden)
	case err != nil:
		s.Note("some sizes are unknown, because not every node responds")
	}
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			k := record.TopicPartition{Topic: p.Topic, Partition: p.Partition}
			out[k] = max(out[k], p.Size)
		})
	})
	return out
}
