package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// errNoAuthorizer is the error of a source that has no ACLs, and so denies nobody.
var errNoAuthorizer = errors.New("the source has no authorizer: omit --acls")

// acls returns the source's ACLs of topics, groups and transactional ids, sorted. Unless the link copies all ACLs, it
// returns only the denials on topics.
func (c *source) acls(ctx context.Context, link *metadata.Link, o *outcome) ([]auth.ACL, error) {
	resp, err := ask[*kmsg.DescribeACLsResponse](ctx, c, "", &kmsg.DescribeACLsRequest{
		ResourceType:        kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation:           kmsg.ACLOperationAny,
		PermissionType:      kmsg.ACLPermissionTypeAny,
	})
	if errors.Is(err, errors.ErrUnsupported) || err == nil && resp.ErrorCode == kerr.SecurityDisabled.Code {
		return nil, errNoAuthorizer
	}
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, fmt.Errorf("the source's ACLs can't be read, so mirrors could be open to users whom it denies: %w\n"+
			"Allow the link's user Describe on the source cluster, or create the link with --allow-wider-access and without --acls", err)
	}

	listed := listedACLs(resp)
	if !link.ACLs {
		listed = slices.DeleteFunc(listed, func(a auth.ACL) bool { return !isTopicDenial(a) })
	}
	return copyableACLs(listed, o)
}

// readsACLs reports whether a link needs the source's ACLs.
func readsACLs(link *metadata.Link) bool { return link.ACLs || !link.WiderAccess }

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
// change. coming are the mirrors that are about to be created.
func (d *driver) copyACLs(ctx context.Context, coming []controller.NewTopic, o *outcome) error {
	next := *d.link()
	if !readsACLs(&next) {
		return nil
	}
	atSource, err := d.source.acls(ctx, &next, o)
	if err != nil && (next.ACLs || !errors.Is(err, errNoAuthorizer)) {
		return err
	}

	img := d.Image()
	mirrors := namesOf(topicsOf(img, d.name, metadata.Copying, metadata.Draining))
	for _, t := range coming {
		mirrors = append(mirrors, t.Name)
	}
	var wanted []auth.ACL
	if next.ACLs {
		wanted = narrowGrants(img, d.name, mirrors, atSource, o)
	} else {
		wanted = mirrorDenials(mirrors, next.Copied, atSource)
		if here := d.Policy(); here != nil && here.AllowUncovered {
			wanted = keepOpen(img.ACLs, wanted, o)
		}
	}

	planned := planACLs(img, d.name, next.Copied, wanted, o)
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

// mirrorDenials returns the sorted ACLs that a link wants by default: the source's denials, each for one mirror by name.
// They give nobody more access, and leave this cluster's own topics alone.
//
// Denials of Write are left out. A mirror takes no writes, and operators use such denials to stop the source's producers
// before a promotion.
func mirrorDenials(mirrors []string, copied, denials []auth.ACL) []auth.ACL {
	var wanted []auth.ACL
	for _, a := range denials {
		if a.Operation != auth.Write {
			wanted = append(wanted, forEach(a, mirrors)...)
		}
	}

	// What was copied for other topics stays while the source denies it. So does what an earlier --acls has copied.
	for _, a := range copied {
		isItsSource := func(denial auth.ACL) bool { return slices.Contains(forEach(denial, []string{a.Resource.Name}), a) }
		if !isTopicDenial(a) || !namesOneTopic(a) || hasACL(denials, a) || slices.ContainsFunc(denials, isItsSource) {
			wanted = append(wanted, a)
		}
	}
	slices.SortFunc(wanted, auth.ACL.Compare)
	return slices.Compact(wanted)
}

// keepOpen returns wanted without the denials on topics that no ACL covers here. With allow.everyone.if.no.acl.found, the
// first ACL on such a topic would lock out all of its readers.
func keepOpen(here *auth.ACLs, wanted []auth.ACL, o *outcome) []auth.ACL {
	var problems []string
	wanted = slices.DeleteFunc(wanted, func(a auth.ACL) bool {
		covering := auth.Everything
		covering.Type = auth.Topic
		covering.Name = &a.Resource.Name
		covering.Pattern = auth.Match
		if !isTopicDenial(a) || here.Has(a) || len(here.List(covering)) > 0 {
			return false
		}

		problems = append(problems, fmt.Sprintf("the ACL %q is not copied, because it would lock everybody out of a "+
			"mirror that has no ACL: allow the mirror's readers here", a))
		return true
	})
	o.problems = append(o.problems, shorten(problems)...)
	return wanted
}

// narrowGrants returns the sorted ACLs that a link wants with --acls. A new grant for a prefix or for all topics that
// would open one of this cluster's own topics is replaced by grants for the link's topics by name.
func narrowGrants(img *metadata.Image, link string, mirrors []string, atSource []auth.ACL, o *outcome) []auth.ACL {
	linked := slices.Concat(mirrors, namesOf(topicsOf(img, link, metadata.Promoting, metadata.Promoted)))
	var own []string
	for name, t := range img.Topics.All() {
		if !belongsTo(t, link) && !metadata.IsInternal(name) {
			own = append(own, name)
		}
	}

	var wanted []auth.ACL
	for _, a := range atSource {
		wideGrant := a.Permission == auth.Allow && a.Resource.Type == auth.Topic && !namesOneTopic(a)
		if !wideGrant || img.ACLs.Has(a) || len(forEach(a, own)) == 0 {
			wanted = append(wanted, a)
			continue
		}
		o.note("the ACL %q is copied only for the link's topics, because it also covers others here", a)
		wanted = append(wanted, forEach(a, linked)...)
	}
	slices.SortFunc(wanted, auth.ACL.Compare)
	return slices.Compact(wanted)
}

// forEach returns a copy of a topic ACL for each of the topics that it covers, with the topic's name as its resource.
func forEach(a auth.ACL, topics []string) []auth.ACL {
	var named []auth.ACL
	for _, name := range topics {
		if covers(a.Resource, name) {
			one := a
			one.Resource = auth.Resource{Type: auth.Topic, Name: name, Pattern: auth.Literal}
			named = append(named, one)
		}
	}
	return named
}

func covers(r auth.Resource, name string) bool {
	if r.Pattern == auth.Literal {
		return r.Name == name || r.Name == auth.Wildcard
	}
	return strings.HasPrefix(name, r.Name)
}

func isTopicDenial(a auth.ACL) bool {
	return a.Permission == auth.Deny && a.Resource.Type == auth.Topic
}

func namesOneTopic(a auth.ACL) bool {
	return a.Resource.Type == auth.Topic && a.Resource.Pattern == auth.Literal && a.Resource.Name != auth.Wildcard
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
	return isTopicDenial(a) && len(forEach(a, topics)) > 0
}
