package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// IncrementalAlterConfigs (key 44), 0–1. KIP-339.
//
// v1  flexible
//
// Either all changes to a resource are made or none. SET with a null value is rejected with INVALID_REQUEST. APPEND and
// SUBTRACT are rejected with INVALID_CONFIG for a config that is not a list. The answer comes when every live node
// knows the change, or after configsVisible. Chronik's own tools also send their commands about backups, links,
// policies, passwords and connections in this request (package adminapi).

func init() {
	serve(api{
		key: 44, min: 0, max: 1, handle: handleIncrementalAlterConfigs,
		access: []need{{auth.AlterConfigs, auth.Topic}},
		audit:  audit.Logs(audit.ConfigChanged),
	})
}

func handleIncrementalAlterConfigs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.IncrementalAlterConfigsRequest)
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	if req.ValidateOnly {
		b.previewRestore(ctx, rc, &req.UnknownTags, &resp.UnknownTags)
	} else {
		b.executeBucketCommand(ctx, rc, &req.UnknownTags, &resp.UnknownTags)
		b.executeLinkCommand(ctx, rc, &req.UnknownTags, &resp.UnknownTags)
	}
	b.executePolicyCommand(ctx, rc, &req.UnknownTags, &resp.UnknownTags, req.ValidateOnly)
	b.executeRevocationCommand(ctx, rc, &req.UnknownTags, &resp.UnknownTags, req.ValidateOnly)
	b.executePasswordCommand(ctx, rc, &req.UnknownTags, &resp.UnknownTags, req.ValidateOnly)
	if err := b.serveConnections(ctx, rc, &req.UnknownTags, &resp.UnknownTags, req.ValidateOnly); err != nil {
		return nil, err
	}
	changes := make([]alteration, len(req.Resources))
	for i := range req.Resources {
		in := &req.Resources[i]
		a := &changes[i]
		a.kind, a.name = in.ResourceType, in.ResourceName
		for _, c := range in.Configs {
			a.edits = append(a.edits, config.Op{Kind: config.OpKind(c.Op), Name: c.Name, Value: c.Value})
		}
	}
	errs := b.configs.alterConfigs(ctx, rc, changes, req.ValidateOnly)
	for i, err := range errs {
		out := kmsg.NewIncrementalAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = changes[i].kind, changes[i].name
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		tagSuperOnly(&req.Resources[i].UnknownTags, &out.UnknownTags, err)
		resp.Resources = append(resp.Resources, out)
	}
	return resp, nil
}
