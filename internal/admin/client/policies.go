package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// ErrNoPolicies is the error of a server that does not know topic policies.
var ErrNoPolicies = errors.New("the cluster does not support topic policies: they need Chronik 0.8.0 or later on all nodes")

// Policies returns the topic policies that the user may see, in order of prefix.
func (s *Cluster) Policies(ctx context.Context, q adminapi.PolicyQuery) ([]policy.Report, error) {
	reports, err := describeTagged[[]policy.Report](ctx, s, adminapi.PoliciesTag, q, ErrNoPolicies)
	if err != nil {
		return nil, err
	}
	return *reports, nil
}

// StoredPolicies returns the policies that the user may see, or only those that match a topic if it is not empty. A
// server that does not know policies has none.
func (s *Cluster) StoredPolicies(ctx context.Context, topic string) (*policy.Set, error) {
	reports, err := s.Policies(ctx, adminapi.PolicyQuery{Topic: topic, Stored: true})
	if errors.Is(err, ErrNoPolicies) {
		return nil, nil
	}

	var all []policy.Policy
	for _, report := range reports {
		all = append(all, report.Policy)
	}
	return policy.NewSet(all...), err
}

// ChangePolicy sets or deletes a policy, and returns the cluster's warnings about it. With dry it only asks whether the
// cluster would do so.
func (s *Cluster) ChangePolicy(ctx context.Context, cmd adminapi.PolicyCommand, dry bool) (warnings []string, err error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dry
	result, err := sendTagged[adminapi.PolicyResult](ctx, s, req, adminapi.PoliciesTag, cmd, ErrNoPolicies)
	if err != nil {
		return nil, err
	}

	return result.Warnings, Needing(ResponseError(result.Code, &result.Error), OnCluster(auth.Alter))
}

// CreationViolation returns the error with which a policy rejects a topic's automatic creation, whose response has no
// message. The result is nil if a dry run of the creation has any other outcome.
func (s *Cluster) CreationViolation(ctx context.Context, topic string) error {
	results, _ := s.Admin.ValidateCreateTopics(ctx, -1, -1, nil, topic)
	if result := results[topic]; errors.Is(result.Err, kerr.PolicyViolation) {
		return Refusal(result.Err, result.ErrMessage)
	}
	return nil
}

// PartitionBudget words a policy's use of partitions, such as "12 of 100".
func PartitionBudget(r policy.Report) string {
	if r.MaxPartitions == 0 {
		return fmt.Sprint(r.Usage.Partitions)
	}
	return fmt.Sprintf("%d of %d", r.Usage.Partitions, r.MaxPartitions)
}

// ByteBudget words a policy's use of its byte budget. It is empty if there is none.
func ByteBudget(r policy.Report) string {
	if r.MaxBytes == 0 {
		return ""
	}
	return Size(r.Usage.Bytes) + " of " + Size(r.MaxBytes)
}
