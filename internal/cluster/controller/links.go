package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// LinkChange changes a link and its mirrors, completely or not at all. Each new value must have the
// version after the present one, so a change that is late or repeated is refused.
type LinkChange struct {
	Name string
	// Link, unless it is nil, replaces the link. ACLs that enter or leave Link.Copied are created in or deleted from
	// the cluster.
	Link *metadata.Link
	// Delete removes a link without mirrors. Its ACLs stay.
	Delete bool
	// Mirrors holds the new mirror states by topic id.
	Mirrors map[uuid.UUID]*metadata.Mirror
	// SchemaFloor raises metadata.Image.SchemaFloor. Nodes of release 0.4.0 ignore it.
	SchemaFloor int32 `json:",omitempty"`
}

// ChangeLink makes a change, and waits until this node's image has it. It may be called on any
// node, after RequireVersion. The error matches ErrInvalidRequest if another change came first.
func ChangeLink(ctx context.Context, c *Controller, change LinkChange) error {
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_ChangeLink{ChangeLink: linkJSON(&change)}}, 1)
	if err != nil {
		return err
	}
	_, err = c.machine.Await(ctx, ans.Index)
	return cmp.Or(fromProto(ans.Items[0].Error), err)
}

func changeLink(r *round, d *decision, text []byte) *controllerpb.Command {
	var change LinkChange
	var refusal *Error
	if err := json.Unmarshal(text, &change); err != nil {
		refusal = refuse(ErrInvalidRequest, "%v", err)
	} else {
		refusal = cmp.Or(change.check(r.b), change.fits(r))
	}
	if d.next, d.ans.Items[0] = 1, (&controllerpb.Item{Error: refusal.proto()}); refusal != nil {
		return nil
	}
	r.bytes += len(text)
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeLink{ChangeLink: text}}
}

// fits refuses a new link or new ACLs that would exceed the metadata limits.
func (c *LinkChange) fits(r *round) *Error {
	add, remove := c.acls(r.b)
	if most := r.c.cfg.Limits.ACLs; len(add) > 0 && r.b.ACLs().Len()+len(add)-len(remove) > most {
		return refuse(ErrPolicy, "a cluster takes at most %d ACLs", most)
	}
	if len(add) > 0 || r.b.Link(c.Name) == nil {
		return r.checkImageSize()
	}
	return nil
}

// check rejects a change with outdated versions, and the deletion of a link that still has mirrors.
func (c *LinkChange) check(b *metadata.Builder) (refusal *Error) {
	old := cmp.Or(b.Link(c.Name), &metadata.Link{})
	stale := c.Link == nil && old.Version == 0 || c.Link != nil && c.Link.Version != old.Version+1
	for id, m := range c.Mirrors {
		t := b.TopicByID(id)
		stale = stale || t == nil || m == nil || m.Version != cmp.Or(t.Mirror, &metadata.Mirror{}).Version+1
	}
	if stale {
		return refuse(ErrInvalidRequest, "link %s or one of its topics has changed meanwhile", c.Name)
	}
	if c.Delete {
		b.EachTopic(func(t *metadata.Topic) {
			if t.Mirror.ReadOnly() && t.Mirror.Link == c.Name {
				refusal = refuse(ErrPolicy, "link %s still has mirrors: promote them, or pause the link and delete them", c.Name)
			}
		})
	}
	return refusal
}

// acls returns what the change does to the cluster's ACLs.
func (c *LinkChange) acls(b *metadata.Builder) (add, remove []auth.ACL) {
	if c.Link == nil {
		return nil, nil
	}
	old := cmp.Or(b.Link(c.Name), &metadata.Link{})
	for _, a := range old.Copied {
		if _, stays := slices.BinarySearchFunc(c.Link.Copied, a, auth.ACL.Compare); !stays {
			remove = append(remove, a)
		}
	}
	for _, a := range c.Link.Copied {
		if _, had := slices.BinarySearchFunc(old.Copied, a, auth.ACL.Compare); !had {
			add = append(add, a)
		}
	}
	return add, remove
}

func applyChangeLink(b *metadata.Builder, text []byte) (refusal, damage error) {
	var c LinkChange
	if err := json.Unmarshal(text, &c); err != nil {
		return nil, err
	}
	if err := c.check(b); err != nil {
		return err, nil
	}
	if add, remove := c.acls(b); len(add)+len(remove) > 0 {
		b.PutACLs(b.ACLs().With(add, remove))
	}
	b.RaiseSchemaFloor(c.SchemaFloor)
	if c.Link != nil || c.Delete {
		b.PutLink(c.Name, c.Link)
	}
	for id, m := range c.Mirrors {
		t := *b.TopicByID(id)
		t.Mirror = m
		b.PutTopic(&t)
	}
	return nil, nil
}

// linkJSON encodes v as JSON, and returns no bytes for nil. Encoding can't fail, because v holds only strings and
// numbers.
func linkJSON[T any](v *T) (text []byte) {
	if v != nil {
		text, _ = json.Marshal(v)
	}
	return text
}

// fromLinkJSON undoes linkJSON.
func fromLinkJSON(text []byte, v any) error {
	if len(text) == 0 {
		return nil
	}
	return json.Unmarshal(text, v)
}
