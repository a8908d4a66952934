package client

import (
	"context"
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

var errNoDryRun = errors.New("the broker has no dry run of deletions")

// DeletionRefusals returns the errors that the cluster would give for deleting topics, or their oldest records. A broker
// that can't tell, such as Kafka, refuses none.
func (s *Cluster) DeletionRefusals(ctx context.Context, topics []string, records bool) (map[string]error, error) {
	refusals := map[string]error{}
	for some := range slices.Chunk(topics, adminapi.MaxDeletions) {
		query := adminapi.DeletionQuery{Topics: some, Records: records}
		results, err := describeTagged[[]adminapi.DeletionResult](ctx, s, adminapi.DeletionsTag, query, errNoDryRun)
		if errors.Is(err, errNoDryRun) {
			break
		}
		if err != nil {
			return nil, err
		}

		for i := range min(len(some), len(*results)) {
			if result := (*results)[i]; result.Code != 0 {
				refusals[some[i]] = ResponseError(result.Code, result.Error)
			}
		}
	}
	return refusals, nil
}
