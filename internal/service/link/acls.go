package link

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// acls returns the source's ACLs of topics, groups and transactional ids, sorted.
func (c *source) acls(ctx context.Context, o *outcome) ([]auth.ACL, error) {
	resp, err := ask[*kmsg.DescribeACLsResponse](ctx, c, "", &kmsg.DescribeACLsRequest{
		ResourceType:        kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation:           kmsg.ACLOperationAny,
		PermissionType:      kmsg.ACLPermissionTypeAny,
	})
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, fmt.Errorf("--acls needs an authorizer at the source, and Describe on that cluster: %w", err)
	}
	return copyableACLs(listedACLs(resp), o)
}

func listedACLs(resp *kmsg.DescribeACLsResponse) []auth.ACL {
	var all []auth.ACL
	for _, r := range resp.Resources {
		resource := auth.Resource{
			Type:    auth.ResourceType(r.ResourceType),
			Name:    r.ResourceName,
			Pattern: auth.Pattern(r.ResourcePatternType),
		}
		for _, e := range r.ACLs {
			all = append(all, auth.ACL{
				Resource:   resource,
				Principal:  auth.Principal(e.Principal),
				Host:       e.Host,
				Operation:  auth.Operation(e.Operation),
				Permission: auth.Permission(e.PermissionType),
			})
		}
	}
	return all
}

// copyableACLs returns the ACLs of topics, groups and transactional ids that are valid here, sorted. An invalid DENY
// ACL is an error, because without it the other ACLs would allow too much.
func copyableACLs(listed []auth.ACL, o *outcome) ([]auth.ACL, error) {
	var all []auth.ACL
	for _, a := range listed {
		if kind := a.Resource.Type; kind != auth.Topic && kind != auth.Group && kind != auth.TransactionalID {
			continue
		}
		err := a.Check()
		switch {
		case err == nil:
			all = append(all, a)
		case a.Permission == auth.Allow:
			o.note("the ACL %q is skipped: %v", a, err)
		default:
			return nil, fmt.Errorf("no ACL is copied, because %q can't be: %w", a, err)
		}
	}
	slices.SortFunc(all, auth.ACL.Compare)
	return slices.Compact(all), nil
}

// unmatchedACLs names the ACLs that match nobody in this cluster. Such a denial is a problem, because the copy is then
// open to clients that the source rejects. It does not stop the copy or a promotion.
func unmatchedACLs(acls []auth.ACL, groupsEnabled bool) (problems, notes []string) {
	for _, a := range acls {
		why := a.Principal.Unmatched(groupsEnabled)
		if why == "" {
			continue
		}
		text := fmt.Sprintf("the ACL %q matches nobody here, because %s", a, why)
		if a.Permission == auth.Deny {
			problems = append(problems, text+" (the clients that it denies at the source may have access here)")
		} else {
			notes = append(notes, text)
		}
	}
	return shorten(problems), shorten(notes)
}

// copyACLs syncs the ACLs that the link has copied with the source's ACLs. It adds and removes ACLs in one metadata
// change.
func (d *driver) copyACLs(ctx context.Context, o *outcome) error {
	next := *d.link()
	if !next.ACLs {
		return nil
	}
	atSource, err := d.source.acls(ctx, o)
	if err != nil {
		return err
	}
	planned := planACLs(d.Image(), d.name, next.Copied, atSource, o)
	if slices.Equal(planned, next.Copied) {
		return nil
	}
	next.Version++
	next.Copied = planned
	if err := controller.ChangeLink(ctx, d.Controller, controller.LinkChange{Name: d.name, Link: &next}); err != nil {
		return err
	}
	d.Logger.Info("synced ACLs from the link's source", "link", d.name, "acls", len(planned))
	return nil
}

// planACLs returns the ACLs that a link manages from now on. copied holds the ACLs that it has managed so far. All the
// slices are sorted.
//
// The link does not take over an ACL that somebody else has created in this cluster. A copied ACL that was deleted in
// this cluster is left out of the result, so that the next pass creates it again.
func planACLs(img *metadata.Image, link string, copied, atSource []auth.ACL, o *outcome) []auth.ACL {
	planned := slices.Clone(atSource)
	// Deleting the DENY ACLs of a migrated topic at the source must not grant access to it here.
	promoted := namesOf(topicsOf(img, link, metadata.Promoting, metadata.Promoted))
	for _, a := range copied {
		if !hasACL(atSource, a) && deniesAny(a, promoted) {
			o.note("the ACL %q is gone at the source, and stays until you remove it here: it covers a promoted topic", a)
			planned = append(planned, a)
		}
	}
	slices.SortFunc(planned, auth.ACL.Compare)
	return slices.DeleteFunc(planned, func(a auth.ACL) bool {
		owned := hasACL(copied, a)
		exists := img.ACLs.Has(a)
		if !owned && !exists && allowsOtherTopic(img, link, a) {
			o.note("the ACL %q is skipped: the local topic of that name is not a mirror of this link", a)
			return true
		}
		return owned != exists
	})
}

func hasACL(sorted []auth.ACL, a auth.ACL) bool {
	_, found := slices.BinarySearchFunc(sorted, a, auth.ACL.Compare)
	return found
}

// allowsOtherTopic reports whether an ACL names and allows a topic that is not a copy of the source's.
func allowsOtherTopic(img *metadata.Image, link string, a auth.ACL) bool {
	if a.Permission != auth.Allow || a.Resource.Type != auth.Topic || a.Resource.Pattern != auth.Literal {
		return false
	}
	t := img.Topics.At(a.Resource.Name)
	return t != nil && !belongsTo(t, link)
}

// deniesAny reports whether a is a DENY ACL that covers any of the topics.
func deniesAny(a auth.ACL, topics []string) bool {
	if a.Permission != auth.Deny || a.Resource.Type != auth.Topic {
		return false
	}
	return slices.ContainsFunc(topics, func(name string) bool {
		if a.Resource.Pattern == auth.Literal {
			return a.Resource.Name == name || a.Resource.Name == "*"
		}
		return strings.HasPrefix(name, a.Resource.Name)
	})
}
