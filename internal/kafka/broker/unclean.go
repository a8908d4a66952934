package broker

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// uncleanRequest returns the options in the adminapi.UncleanTag of a request for an unclean election. ok is false if
// the request lacks the tag, or is for another type of election.
func uncleanRequest(req *kmsg.ElectLeadersRequest) (order adminapi.UncleanOrder, ok bool) {
	content, _ := adminapi.Bytes(&req.UnknownTags, adminapi.UncleanTag)
	if len(content) != 1 || req.ElectionType != electUnclean {
		return order, false
	}
	return adminapi.ParseUncleanOrder(content[0]), true
}

// recoverPartitions handles an ElectLeaders request that has adminapi.UncleanTag.
func (el *elector) recoverPartitions(
	ctx context.Context, log *changeLog, req *kmsg.ElectLeadersRequest, order adminapi.UncleanOrder,
) (kmsg.Response, error) {
	var named map[string][]int32
	if req.Topics != nil {
		named = map[string][]int32{}
	}
	for _, t := range req.Topics {
		named[t.Topic] = append(named[t.Topic], t.Partitions...)
	}

	defer log.end()
	if order.Execute {
		log.announceList("topics", uncleanTopics(named))
	}

	plan, err := el.actions.ElectUnclean(ctx, named, order)
	if order.Execute {
		log.uncleanElections(plan)
		log.commandFailure(err, "topics", strings.Join(uncleanTopics(named), ", "))
	}

	answer := adminapi.UncleanAnswer{Partitions: plan}
	if err != nil {
		answer.Error = err.Error()
	}
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	adminapi.Put(&resp.UnknownTags, adminapi.UncleanTag, answer)
	return resp, nil
}

// uncleanTopics returns the topics that a request names, or "*" for all.
func uncleanTopics(named map[string][]int32) []string {
	if named == nil {
		return []string{"*"}
	}
	return slices.Sorted(maps.Keys(named))
}

// uncleanElections logs the partitions whose recoveries were begun.
func (l *changeLog) uncleanElections(begun []adminapi.UncleanElection) {
	for _, e := range begun {
		if !e.Skipped { // A recovery that has begun goes on, even if the request has stopped waiting for it.
			l.result(nil, audit.UncleanElection, "topic", e.Topic, "partitions", strconv.Itoa(int(e.Partition)),
				"node", e.Node, "end", e.End, "lost", e.Lost, "done", e.Done)
		}
	}
}
