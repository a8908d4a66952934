package link

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/metadata"
)

// acls returns the source's ACLs of topics, groups and transactional ids, sorted. Without one of
// the denials the others would allow too much, so that is an error.
func (c *source) acls(ctx context.Context, o *outcome) (all []auth.ACL, err error) {
	resp, err := ask[*kmsg.DescribeACLsResponse](ctx, c, "", &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	})
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, fmt.Errorf("--acls needs an authorizer at the source, and Describe on that cluster: %w", err)
	}
	for _, r := range resp.Resources {
		on := auth.Resource{Type: auth.ResourceType(r.ResourceType), Name: r.ResourceName, Pattern: auth.Pattern(r.ResourcePatternType)}
		if on.Type != auth.Topic && on.Type != auth.Group && on.Type != auth.TransactionalID {
			continue
		}
		for _, e := range r.ACLs {
			a := auth.ACL{Resource: on, Principal: auth.Principal(e.Principal), Host: e.Host, Operation: auth.Operation(e.Operation), Permission: auth.Permission(e.PermissionType)}
			switch err := a.Check(); {
			case err == nil:
				all = append(all, a)
			case a.Permission == auth.Allow:
				o.note("the ACL %q is skipped: %v", a, err)
			default:
				return nil, fmt.Errorf("no ACL is copied, because %q can't be: %w", a, err)
			}
		}
	}
	slices.SortFunc(all, auth.ACL.Compare)
	return slices.Compact(all), nil
}

// grantsAnother reports whether an ACL names and allows a topic that is no copy of the source's.
func (d *driver) grantsAnother(img *metadata.Image, a auth.ACL) bool {
	if a.Permission != auth.Allow || a.Resource.Type != auth.Topic || a.Resource.Pattern != auth.Literal {
		return false
	}
	t := img.Topics.At(a.Resource.Name)
	return t != nil && (t.Mirror == nil || t.Mirror.Link != d.name)
}

// deniesAny reports whether an ACL is a denial that covers one of some topics.
func deniesAny(a auth.ACL, topics []string) bool {
	on := a.Resource
	return a.Permission == auth.Deny && on.Type == auth.Topic && slices.ContainsFunc(topics, func(name string) bool {
		if on.Pattern == auth.Literal {
			return on.Name == name || on.Name == "*"
		}
		return strings.HasPrefix(name, on.Name)
	})
}

// copyACLs adds and removes ACLs in one change. Those that others have created here stay theirs. A
// copy that was deleted here leaves the link's list, and the next pass creates it again.
func (d *driver) copyACLs(ctx context.Context, o *outcome) error {
	next := *d.link()
	if !next.ACLs {
		return nil
	}
	all, err := d.source.acls(ctx, o)
	if err != nil {
		return err
	}
	img := d.Image()
	promoted, listed := namesOf(topicsOf(img, d.name, metadata.Promoting, metadata.Promoted)), len(all)
	for _, a := range next.Copied { // Clearing a moved topic from the source must not open it here.
		if _, there := slices.BinarySearchFunc(all[:listed], a, auth.ACL.Compare); !there && deniesAny(a, promoted) {
			o.note("the ACL %q is gone at the source, and stays until you remove it here: it covers a promoted topic", a)
			all = append(all, a)
		}
	}
	slices.SortFunc(all, auth.ACL.Compare)
	all = slices.DeleteFunc(all, func(a auth.ACL) bool {
		_, copied := slices.BinarySearchFunc(next.Copied, a, auth.ACL.Compare)
		if !copied && !img.ACLs.Has(a) && d.grantsAnother(img, a) {
			o.note("the ACL %q is skipped: the topic of that name here is no mirror of this link", a)
			return true
		}
		return copied != img.ACLs.Has(a)
	})
	if slices.Equal(all, next.Copied) {
		return nil
	}
	next.Version, next.Copied = next.Version+1, all
	if err = controller.ChangeLink(ctx, d.Controller, controller.LinkChange{Name: d.name, Link: &next}); err == nil {
		d.Logger.Info("ACLs follow the source of a link", "link", d.name, "acls", len(all))
	}
	return err
}
