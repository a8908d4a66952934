package broker

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// AlterClientQuotas (key 49), 0–1. KIP-546.
//
// v1  flexible
//
// The quotas of an entity are changed together or not at all. The answer comes when all live nodes
// know them.

func init() {
	serve(api{
		key: 49, min: 0, max: 1, handle: handleAlterClientQuotas,
		access: []need{{auth.AlterConfigs, auth.Cluster}},
		audit:  audit.Logs(audit.QuotasChanged),
	})
}

func handleAlterClientQuotas(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AlterClientQuotasRequest)
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	resp.Entries = make([]kmsg.AlterClientQuotasResponseEntry, len(req.Entries))
	denied := b.authorizer.mayCluster(rc, auth.AlterConfigs)
	seen := map[quota.Entity]bool{}
	var ask [][]quota.Change
	var at []int // the index in resp.Entries of each element of ask
	for i := range req.Entries {
		out := &resp.Entries[i]
		for _, p := range req.Entries[i].Entity {
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: p.Type, Name: p.Name})
		}
		slices.SortStableFunc(out.Entity, func(a, b kmsg.AlterClientQuotasResponseEntryEntity) int { return quotaRank(a.Type) - quotaRank(b.Type) })
		changes, err := quotaChanges(&req.Entries[i], seen)
		if denied != nil {
			err = denied
		}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
			continue
		}
		ask, at = append(ask, changes), append(at, i)
	}
	if len(ask) == 0 {
		return resp, nil
	}

	log := b.changesOf(rc)
	defer log.end()
	if !req.ValidateOnly {
		log.announceList("changes", namesOf(slices.Concat(ask...), quota.Change.String))
	}

	before := b.env.Cluster.Image().Quotas
	results := b.propagation.changeSecurity(ctx, func(ctx context.Context) []controller.SecurityResult {
		return b.env.Controller.ChangeQuotas(ctx, ask, req.ValidateOnly)
	})
	for i, slot := range at {
		out := &resp.Entries[slot]
		log.failure(results[i].Err, "changes", strings.Join(namesOf(ask[i], quota.Change.String), ", "))
		if out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, results[i].Err); results[i].Err == nil && !req.ValidateOnly {
			old := slices.Clone(ask[i])
			for j, c := range old {
				old[j].Value = before.Of(c.Entity)[c.Kind]
			}
			log.Info(audit.QuotasChanged, "changes", ask[i], "old", old)
		}
	}
	return resp, nil
}

// quotaRank is the place of a type in the order of quotaParts.
func quotaRank(kind string) int {
	parts := quotaParts(&quota.Entity{})
	for i, p := range parts {
		if p.kind == kind {
			return i
		}
	}
	return len(parts)
}

// quotaChanges reads the changes requested for an entity, and adds the entity to seen.
func quotaChanges(in *kmsg.AlterClientQuotasRequestEntry, seen map[quota.Entity]bool) ([]quota.Change, error) {
	e, err := quotaEntity(in.Entity)
	if err != nil {
		return nil, err
	}
	if seen[e] {
		return nil, request.Coded(kerr.InvalidRequest, "The entity is named twice in the request.")
	}
	seen[e] = true
	out := make([]quota.Change, len(in.Ops))
	done := map[quota.Kind]bool{}
	for i := range in.Ops {
		op := &in.Ops[i]
		k, ok := quota.ParseKind(op.Key)
		switch {
		case !ok:
			return nil, request.Coded(kerr.InvalidRequest, "Invalid configuration key "+op.Key)
		case done[k]:
			return nil, request.Coded(kerr.InvalidRequest, "Duplicate quota key "+op.Key)
		case !op.Remove && op.Value == 0:
			return nil, request.Coded(kerr.InvalidRequest,
				fmt.Sprintf("%s is 0, and must be above 0: remove the quota to have no limit, or use ACLs to keep a client out", k))
		}
		done[k], out[i] = true, quota.Change{Entity: e, Kind: k}
		if !op.Remove {
			out[i].Value = op.Value
		}
		if err := out[i].Check(); err != nil {
			return nil, request.Coded(kerr.InvalidRequest, err.Error())
		}
	}
	return out, nil
}

func quotaEntity(in []kmsg.AlterClientQuotasRequestEntryEntity) (e quota.Entity, err error) {
	for i := range in {
		var to *quota.Part
		for _, p := range quotaParts(&e) {
			if p.kind == in[i].Type {
				to = p.part
			}
		}
		switch {
		case to == nil:
			return e, request.Coded(kerr.InvalidRequest, "Unhandled client quota entity type: "+in[i].Type)
		case to.Set:
			return e, request.Coded(kerr.InvalidRequest, "Invalid client quota entity, duplicate entity entry "+in[i].Type)
		case in[i].Name == nil:
			*to = quota.Default
			continue
		case *in[i].Name == "":
			return e, request.Coded(kerr.InvalidRequest, "Empty "+in[i].Type+" not supported")
		}
		*to = quota.Named(*in[i].Name)
		if addr, err := netip.ParseAddr(to.Name); err == nil && to == &e.IP {
			to.Name = addr.Unmap().WithZone("").String() // normalizes the different spellings of an address
		}
	}
	if err := e.Check(); err != nil {
		return e, request.Coded(kerr.InvalidRequest, err.Error())
	}
	return e, nil
}
