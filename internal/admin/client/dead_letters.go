package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// ErrNoDeadLetterStatus means that the response has no dead-letter status, as with Kafka.
var ErrNoDeadLetterStatus = errors.New("the node does not report on dead letters")

// DeadLetterStatus asks the cluster about the dead letters of share groups. The error may be ErrNoDeadLetterStatus.
func (s *Cluster) DeadLetterStatus(ctx context.Context, q adminapi.DeadLetterQuery) (*adminapi.DeadLetterStatus, error) {
	return describeTagged[adminapi.DeadLetterStatus](ctx, s, adminapi.DeadLetterTag, q, ErrNoDeadLetterStatus)
}

// addDeadLetterStatuses adds a status to share groups for each topic whose dead letters can't be
// written.
func (s *Cluster) addDeadLetterStatuses(ctx context.Context, groups []GroupDetail) {
	jobs := map[string][]string{}
	for _, g := range groups {
		for _, p := range g.Partitions {
			jobs[g.Group] = append(jobs[g.Group], p.Topic)
		}
		jobs[g.Group] = slices.Compact(jobs[g.Group])
	}
	status, err := s.DeadLetterStatus(ctx, adminapi.DeadLetterQuery{Jobs: jobs})
	if errors.Is(err, ErrNoDeadLetterStatus) {
		return
	}
	if err != nil {
		s.Note("it is not known whether dead letters can be written: " + err.Error())
		return
	}
	for i := range groups {
		g := &groups[i]
		g.Statuses = append(g.Statuses, refusalStatuses(status.Refused[g.Group])...)
	}
}

// BlockedDeadLetters returns a line for each of the topics whose dead letters a share group can't write.
func (s *Cluster) BlockedDeadLetters(ctx context.Context, group string, topics []string) ([]string, error) {
	status, err := s.DeadLetterStatus(ctx, adminapi.DeadLetterQuery{Jobs: map[string][]string{group: topics}})
	if err != nil {
		return nil, err
	}
	return refusalStatuses(status.Refused[group]), nil
}

func refusalStatuses(refused map[string]string) (statuses []string) {
	for _, topic := range slices.Sorted(maps.Keys(refused)) {
		statuses = append(statuses, fmt.Sprintf("the dead letters of %s can't be written: %s", topic, refused[topic]))
	}
	return statuses
}
