package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// UpdateFeatures (key 57), 0–2. KIP-584.
//
// v1  validation only, and the type of upgrade (KIP-778)
// v2  no results for each feature
//
// Every cluster has the highest version of each feature that its nodes know, and is never downgraded. So a request
// succeeds only if it asks for that highest version. The first invalid update fails the whole request.

func init() {
	serve(api{
		key: 57, min: 0, max: 2, handle: handleUpdateFeatures, quick: func(*request.Context, kmsg.Request) bool { return true },
		access: []need{{auth.Alter, auth.Cluster}},
		audit:  audit.ReadOnly,
	})
}

func handleUpdateFeatures(b *Broker, _ context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.UpdateFeaturesRequest)
	resp := kmsg.NewPtrUpdateFeaturesResponse()
	if err := b.authorizer.mayCluster(rc, auth.Alter); err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
		return resp, nil
	}
	for _, u := range req.FeatureUpdates {
		if err := checkFeature(&u); err != nil {
			resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
			resp.Results = nil
			return resp, nil
		}
		resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{Feature: u.Feature, ErrorMessage: kmsg.StringPtr("NONE")}) // as in Kafka
	}
	return resp, nil
}

func checkFeature(u *kmsg.UpdateFeaturesRequestFeatureUpdate) error {
	refuse := func(format string, args ...any) error {
		return request.Coded(kerr.InvalidUpdateVersion,
			fmt.Sprintf("Invalid update version %d for feature %.100s. ", u.MaxVersionLevel, u.Feature)+fmt.Sprintf(format, args...))
	}
	for _, f := range features {
		switch {
		case f.name != u.Feature:
			continue
		case u.MaxVersionLevel > f.max || u.MaxVersionLevel < f.min:
			return refuse("The nodes support versions %d-%d.", f.min, f.max)
		case u.MaxVersionLevel < f.max:
			return refuse("The cluster has version %d, and can't be downgraded.", f.max)
		}
		return nil
	}
	return refuse("The nodes do not support this feature.")
}
