package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// describeCaller tells a client who it is, if the tags of its request ask for that. It needs no permission.
func (b *Broker) describeCaller(rc *request.Context, from, to *kmsg.Tags) {
	if !adminapi.Has(from, adminapi.CallerTag) || rc.Who == nil {
		return
	}
	img := b.env.Cluster.Image()
	caller := adminapi.Caller{
		Principal: rc.Who.Principal, Groups: []string{}, GroupsEnabled: img.GroupsEnabled(),
		GroupsClaim: b.nodeConfigs.configLayers(img).BrokerValue(config.OIDCGroupsClaim), Super: b.guard.Settings(img).IsSuper(rc.Who.Identity),
		DormantACLs: b.guard.Policy() == nil && img.ACLs.Len() > 0,
	}

	member, denyOnly := rc.Who.SplitGroups()
	for _, group := range denyOnly {
		caller.DenyOnlyGroups = append(caller.DenyOnlyGroups, group.Name())
	}
	for _, group := range member {
		caller.Groups = append(caller.Groups, group.Name())
	}

	switch token := rc.Who.Token(); {
	case token != nil:
		caller.Method = "token"
		caller.GroupsClaim = token.GroupsClaim
		caller.ClaimMissing = token.ClaimMissing
		caller.ServiceIssuer = token.ServiceIssuer
		caller.Expires = token.Expires.UTC()
	case rc.Who.HasAccount():
		caller.Method = "password"
	case rc.Who.HasTicket():
		caller.Method = "kerberos"
	case rc.Who.Principal != auth.Anonymous:
		caller.Method = "certificate"
	default:
		caller.Method = "none"
	}

	query := callerQuery(from)
	caller.Allowed = b.checkNeeds(rc, query)
	if query.Rules {
		caller.Rules = b.rulesOf(rc)
	}
	adminapi.Put(to, adminapi.CallerTag, caller)
}

// maxCallerQuery bounds the bytes of an adminapi.CallerQuery that are decoded.
const maxCallerQuery = adminapi.MaxNeeds * 512

// callerQuery returns the query in the tags of a request, or an empty one if they have no valid one.
func callerQuery(tags *kmsg.Tags) adminapi.CallerQuery {
	if text, _ := adminapi.Bytes(tags, adminapi.CallerTag); len(text) > maxCallerQuery {
		return adminapi.CallerQuery{}
	}
	query, err := adminapi.Get[adminapi.CallerQuery](tags, adminapi.CallerTag)
	if err != nil || len(query.Needs) > adminapi.MaxNeeds {
		return adminapi.CallerQuery{}
	}
	return query
}

// checkNeeds says which needs of a query the client has. The client could learn the same by trying.
func (b *Broker) checkNeeds(rc *request.Context, query adminapi.CallerQuery) (allowed []bool) {
	allows := b.guard.Sees
	if query.Attempt {
		allows = b.guard.May
	}

	for _, n := range query.Needs {
		known := n.Type >= auth.Topic && n.Type <= auth.TransactionalID && n.Operation >= auth.Read && n.Operation <= auth.TwoPhaseCommit
		allowed = append(allowed, known && allows(rc.Subject, n.Operation, n.Type, n.Name))
	}
	return allowed
}
