package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// LinkChange changes a link and its mirrors, completely or not at all. Each new value must have the
// version after the present one, so a change that is late or repeated is rejected.
type LinkChange struct {
	Name string
	// Link, unless it is nil, replaces the link. ACLs that enter or leave Link.Copied are created in or deleted from
	// the cluster.
	Link *metadata.Link
	// Delete removes a link without mirrors. Its ACLs stay.
	Delete bool
	// Mirrors holds the new mirror states by topic id.
	Mirrors map[uuid.UUID]*metadata.Mirror
	// SchemaFloor raises metadata.Image.SchemaFloor.
	SchemaFloor int32 `json:",omitempty"`
}

// ChangeLink makes a change, and waits until this node's image has it. It may be called on any
// node. The error matches ErrInvalidRequest if another change came first.
func ChangeLink(ctx context.Context, c *Controller, change LinkChange) error {
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_ChangeLink{ChangeLink: encodeJSON(&change)}}, 1)
	if err != nil {
		return err
	}

	_, err = c.machine.Await(ctx, ans.Index)
	return cmp.Or(fromProto(ans.Items[0].Error), err)
}

// changeLink decides a LinkChange, which text holds as JSON.
func (r *round) changeLink(text []byte) (*controllerpb.Command, *Error) {
	var change LinkChange
	if err := json.Unmarshal(text, &change); err != nil {
		return nil, reject(ErrInvalidRequest, "%v", err)
	}
	if err := cmp.Or(change.check(r.builder), change.checkLimits(r)); err != nil {
		return nil, err
	}

	r.bytes += len(text)
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeLink{ChangeLink: text}}, nil
}

// checkLimits rejects a new link or new ACLs that would exceed the metadata limits.
func (c *LinkChange) checkLimits(r *round) *Error {
	add, remove := c.acls(r.builder)
	aclsAfter := r.builder.ACLs().Len() + len(add) - len(remove)
	if len(add) > 0 && aclsAfter > r.cfg.Limits.ACLs {
		return reject(ErrPolicy, "a cluster takes at most %d ACLs", r.cfg.Limits.ACLs)
	}

	if len(add) > 0 || r.builder.Link(c.Name) == nil {
		return r.checkImageSize()
	}
	return nil
}

// check rejects a change with outdated versions, and the deletion of a link that still has mirrors.
func (c *LinkChange) check(b *metadata.Builder) *Error {
	if !c.hasNextVersions(b) {
		return reject(ErrInvalidRequest, "link %s or one of its topics has changed meanwhile", c.Name)
	}
	if c.Delete && hasMirrors(b, c.Name) {
		return reject(ErrPolicy, "link %s still has mirrors: promote them, or pause the link and delete them", c.Name)
	}
	return nil
}

// hasNextVersions reports whether each new value has the version after the present one. A link or a mirror that does
// not exist has version 0. A change without a new link needs an existing one.
func (c *LinkChange) hasNextVersions(b *metadata.Builder) bool {
	old := cmp.Or(b.Link(c.Name), &metadata.Link{})
	if c.Link == nil && old.Version == 0 {
		return false
	}
	if c.Link != nil && c.Link.Version != old.Version+1 {
		return false
	}

	for id, mirror := range c.Mirrors {
		t := b.TopicByID(id)
		if t == nil || mirror == nil {
			return false
		}
		oldMirror := cmp.Or(t.Mirror, &metadata.Mirror{})
		if mirror.Version != oldMirror.Version+1 {
			return false
		}
	}
	return true
}

// hasMirrors reports whether a topic is a read-only mirror of the link.
func hasMirrors(b *metadata.Builder, link string) (found bool) {
	b.EachTopic(func(t *metadata.Topic) {
		if t.Mirror.ReadOnly() && t.Mirror.Link == link {
			found = true
		}
	})
	return found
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

func applyChangeLink(b *metadata.Builder, text []byte) (rejection, corruption error) {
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
