package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// AlterConfigs (key 33), 0–2. KIP-133; superseded by IncrementalAlterConfigs.
//
// v1  as v0
// v2  flexible
//
// The request replaces everything that is set on a resource: configs that it does not name return to their defaults. An
// internal topic's cleanup.policy returns to compact. The authorization configs for all brokers stay if the request
// names none of them, and an omitted authorizer.mode always stays. A null value is rejected with INVALID_REQUEST.

func init() {
	serve(api{
		key: 33, min: 0, max: 2, handle: handleAlterConfigs,
		access: []need{{auth.AlterConfigs, auth.Topic}},
		audit:  audit.Logs(audit.ConfigChanged),
	})
}

func handleAlterConfigs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AlterConfigsRequest)
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	changes := make([]alteration, len(req.Resources))
	for i := range req.Resources {
		in := &req.Resources[i]
		a := &changes[i]
		a.kind, a.name, a.replace = in.ResourceType, in.ResourceName, true
		for _, c := range in.Configs {
			a.edits = append(a.edits, config.Op{Kind: config.OpSet, Name: c.Name, Value: c.Value})
		}
	}
	for i, err := range b.configs.alterConfigs(ctx, rc, changes, req.ValidateOnly) {
		out := kmsg.NewAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = changes[i].kind, changes[i].name
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		resp.Resources = append(resp.Resources, out)
	}
	return resp, nil
}
