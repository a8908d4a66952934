package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
)

type partitionsPage struct {
	Topic      client.Topic
	Tab        string
	Partitions []client.Partition
	pager
}

var partitionColumns = columns[client.Partition]{
	"partition": by(func(x client.Partition) int32 { return x.Partition }),
	"leader":    by(func(x client.Partition) int32 { return x.Leader }),
	"sync":      by(func(x client.Partition) int { return len(x.ISR) }),
	"first":     by(func(x client.Partition) int64 { return x.Start }),
	"end":       by(func(x client.Partition) int64 { return x.End }),
	"records":   by(func(x client.Partition) int64 { return x.End - x.Start }),
	"size":      by(func(x client.Partition) int64 { return x.Bytes }),
}

// describe describes a topic, and notes the partitions whose offsets are unknown.
func describe(r *request, topic string, allConfigs bool) ([]client.TopicDetail, error) {
	v, unread, err := r.SurveyTopic(r.ctx, topic, nil)
	if err != nil {
		return nil, err
	}
	r.Note(unread.String())

	showsConfigs := allConfigs || wantsJSON(r.Request)
	if !showsConfigs {
		return v.DescribePartitions(r.ctx, r.Cluster), nil
	}
	return v.Describe(r.ctx, r.Cluster, allConfigs)
}

// partitions shows the leaders and the replicas of a topic's partitions.
func partitions(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	all, err := describe(r, t.Name, false)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	p := partitionsPage{Topic: t, Tab: "partitions"}
	partitionColumns.sort(r, all[0].Partitions)
	p.Partitions, p.pager = paged(r, all[0].Partitions, func(p client.Partition) string { return fmt.Sprint(p.Partition) })
	return view{Title: visible(t.Name), Nav: "Topics", Live: true, Data: p}, nil
}

type topicGroupsPage struct {
	Topic  client.Topic
	Tab    string
	Groups []client.Reader
	pager
}

var readerColumns = columns[client.Reader]{
	"name":       by(func(x client.Reader) string { return x.Group }),
	"state":      by(func(x client.Reader) string { return state(x.State) }),
	"partitions": by(func(x client.Reader) int { return x.Partitions }),
	"lag":        by(func(x client.Reader) int64 { return x.Lag }),
}

// topicGroups shows which groups read a topic, the one that is furthest behind first.
func topicGroups(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	all, err := r.Readers(r.ctx, t)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	slices.SortStableFunc(all, func(a, b client.Reader) int { return cmp.Compare(b.Lag, a.Lag) })
	p := topicGroupsPage{Topic: t, Tab: "groups"}
	readerColumns.sort(r, all)
	p.Groups, p.pager = paged(r, all, func(g client.Reader) string { return g.Group })
	return view{Title: visible(t.Name), Nav: "Topics", Live: true, Data: p}, nil
}

// missing returns the replicas that are not in sync.
func missing(p client.Partition) []int32 {
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(p.ISR, id) })
}
