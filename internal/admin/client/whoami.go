package client

import (
	"context"
	"errors"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// ErrNoWhoAmI is the error of WhoAmI for Apache Kafka.
var ErrNoWhoAmI = errors.New("the broker does not say who its clients are: only Chronik does")

// WhoAmI returns the client's identity as one of the nodes sees it. It needs no permission.
func (s *Cluster) WhoAmI(ctx context.Context) (*adminapi.Caller, error) {
	return describeTagged[adminapi.Caller](ctx, s, adminapi.CallerTag, nil, ErrNoWhoAmI)
}
