package controller

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// ChangeQuotas sets and removes quotas. Each element of entities has the changes of one entity,
// which are made together or not at all. validateOnly changes nothing. It may be called on any
// node.
func (c *Controller) ChangeQuotas(ctx context.Context, entities [][]quota.Change, validateOnly bool) []SecurityResult {
	ask := &controllerpb.AskChangeQuotas{}
	for _, changes := range entities {
		of := &controllerpb.ChangeQuotas{}
		for _, ch := range changes {
			of.Quotas = append(of.Quotas, quotaProto(ch))
		}
		ask.Entities = append(ask.Entities, of)
	}
	ans, err := c.ask(ctx, &controllerpb.Ask{ValidateOnly: validateOnly, What: &controllerpb.Ask_ChangeQuotas{ChangeQuotas: ask}}, len(entities))
	return securityResults(ans, err, len(entities))
}

func (r *round) changeQuotas(d *decision, entities []*controllerpb.ChangeQuotas, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	op := &controllerpb.ChangeQuotas{}
	older, have, added := r.olderNode(), r.b.Quotas(), map[quota.Entity]bool{}
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		if already {
			return nil, 0, nil
		}
		if older != nil {
			return nil, 0, older
		}
		changes, err := quotaChanges(entities[i].Quotas)
		if err != nil {
			return nil, 0, refuse(ErrInvalidRequest, "%v", err)
		}
		for _, ch := range changes {
			if ch.Value != 0 && have.Of(ch.Entity)[ch.Kind] == 0 {
				if err := r.checkImageSize(); err != nil {
					return nil, 0, err
				}
			}
		}
		size := 0
		for k, ch := range changes {
			if ch.Value == 0 && have.Of(ch.Entity) == (quota.Values{}) && !added[ch.Entity] {
				continue // there is nothing to remove
			}
			if have.Of(ch.Entity) == (quota.Values{}) {
				added[ch.Entity] = true
			}
			if len(added) > 0 && have.Len()+len(added) > r.c.cfg.Limits.Quotas {
				delete(added, ch.Entity)
				return nil, 0, refuse(ErrPolicy, "the limit of %d users, client ids and addresses with quotas is reached: use default quotas", have.Len())
			}
			op.Quotas = append(op.Quotas, entities[i].Quotas[k])
			size += proto.Size(entities[i].Quotas[k]) + 4
		}
		return nil, size, nil
	})
	if len(op.Quotas) == 0 {
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeQuotas{ChangeQuotas: op}}
}

func applyChangeQuotas(b *metadata.Builder, op *controllerpb.ChangeQuotas) (damage error) {
	changes, err := quotaChanges(op.Quotas)
	if err == nil {
		b.PutQuotas(b.Quotas().With(changes...))
	}
	return err
}

func quotasFromProto(img *metadata.Image, in *controllerpb.Image) error {
	changes, err := quotaChanges(in.Quotas)
	if err == nil && len(changes) > 0 {
		img.Quotas = img.Quotas.With(changes...)
	}
	return err
}

// quotaProtos returns all quotas of an entity.
func quotaProtos(e quota.Entity, v quota.Values) (out []*controllerpb.Quota) {
	for k, value := range v {
		if value != 0 {
			out = append(out, quotaProto(quota.Change{Entity: e, Kind: quota.Kind(k), Value: value}))
		}
	}
	return out
}

func quotaProto(ch quota.Change) *controllerpb.Quota {
	name := func(p quota.Part) *string {
		if !p.Set {
			return nil
		}
		return &p.Name
	}
	e := ch.Entity
	return &controllerpb.Quota{User: name(e.User), Client: name(e.Client), Ip: name(e.IP), Kind: int32(ch.Kind), Value: ch.Value}
}

func quotaChanges(in []*controllerpb.Quota) (out []quota.Change, err error) {
	part := func(name *string) quota.Part {
		if name == nil {
			return quota.Part{}
		}
		return quota.Named(*name)
	}
	for _, p := range in {
		if p == nil || int32(quota.Kind(p.Kind)) != p.Kind {
			return nil, fmt.Errorf("a quota of the kind %d is not known", p.GetKind())
		}
		ch := quota.Change{Entity: quota.Entity{User: part(p.User), Client: part(p.Client), IP: part(p.Ip)}, Kind: quota.Kind(p.Kind), Value: p.Value}
		if err = ch.Check(); err != nil {
			return nil, err
		}
		out = append(out, ch)
	}
	return out, nil
}
