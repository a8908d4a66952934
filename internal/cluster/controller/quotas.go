package controller

import (
	"context"
	"fmt"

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
		entity := &controllerpb.ChangeQuotas{}
		for _, ch := range changes {
			entity.Quotas = append(entity.Quotas, quotaProto(ch))
		}
		ask.Entities = append(ask.Entities, entity)
	}

	what := &controllerpb.Ask_ChangeQuotas{ChangeQuotas: ask}
	ans, err := c.ask(ctx, &controllerpb.Ask{ValidateOnly: validateOnly, What: what}, len(entities))
	return securityResults(ans, err, len(entities))
}

func (r *round) changeQuotas(d *decision, entities []*controllerpb.ChangeQuotas, marks itemMarks) *controllerpb.Command {
	op := &controllerpb.ChangeQuotas{}
	have := r.builder.Quotas()
	added := map[quota.Entity]bool{} // the entities that get their first quota from this command

	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		if alreadyDone {
			return nil, 0, nil
		}

		encoded := entities[i].Quotas
		changes, err := quotaChanges(encoded)
		if err != nil {
			return nil, 0, reject(ErrInvalidRequest, "%v", err)
		}
		for _, ch := range changes {
			addsQuota := ch.Value != 0 && have.Of(ch.Entity)[ch.Kind] == 0
			if addsQuota {
				if err := r.checkImageSize(); err != nil {
					return nil, 0, err
				}
			}
		}

		bytes := 0
		for k, ch := range changes {
			if have.Of(ch.Entity) == (quota.Values{}) {
				if ch.Value == 0 && !added[ch.Entity] {
					continue // There is nothing to remove.
				}
				added[ch.Entity] = true
			}
			if len(added) > 0 && have.Len()+len(added) > r.cfg.Limits.Quotas {
				delete(added, ch.Entity)
				return nil, 0, reject(ErrPolicy, "the limit of %d users, client ids and addresses with quotas "+
					"is reached: use default quotas", have.Len())
			}
			op.Quotas = append(op.Quotas, encoded[k])
			bytes += encodedSize(encoded[k])
		}
		return nil, bytes, nil
	})

	if len(op.Quotas) == 0 {
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeQuotas{ChangeQuotas: op}}
}

func applyChangeQuotas(b *metadata.Builder, op *controllerpb.ChangeQuotas) (corruption error) {
	changes, err := quotaChanges(op.Quotas)
	if err != nil {
		return err
	}

	b.PutQuotas(b.Quotas().With(changes...))
	return nil
}

func quotasFromProto(img *metadata.Image, in *controllerpb.Image) error {
	changes, err := quotaChanges(in.Quotas)
	if err != nil {
		return err
	}

	if len(changes) > 0 {
		img.Quotas = img.Quotas.With(changes...)
	}
	return nil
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

	return &controllerpb.Quota{
		User:   name(ch.Entity.User),
		Client: name(ch.Entity.Client),
		Ip:     name(ch.Entity.IP),
		Kind:   int32(ch.Kind),
		Value:  ch.Value,
	}
}

// quotaChanges decodes quotas, and fails if one of them is invalid.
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
		entity := quota.Entity{User: part(p.User), Client: part(p.Client), IP: part(p.Ip)}
		ch := quota.Change{Entity: entity, Kind: quota.Kind(p.Kind), Value: p.Value}
		if err := ch.Check(); err != nil {
			return nil, err
		}
		out = append(out, ch)
	}
	return out, nil
}
