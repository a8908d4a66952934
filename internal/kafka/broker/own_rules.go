package broker

import (
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// rulesOf returns the ACLs and quotas that apply to a client. They name no other user, so it needs no permission.
func (b *Broker) rulesOf(rc *request.Context) *adminapi.CallerRules {
	img := b.env.Cluster.Image()
	rules := &adminapi.CallerRules{Mode: b.guard.Settings(img).Mode}

	if policy := b.guard.Policy(); policy != nil {
		for acl := range policy.ACLsOf(rc.Who.Identity) {
			// A denial for all users must not reveal a name that it keeps secret.
			shared := acl.Principal == auth.Everyone && acl.Permission == auth.Deny && acl.Resource.Type != auth.Cluster
			if shared && !b.guard.Sees(rc.Subject, auth.Describe, acl.Resource.Type, acl.Resource.Name) {
				continue
			}
			if len(rules.ACLs) == adminapi.MaxRules {
				rules.Truncated = true
				break
			}
			rules.ACLs = append(rules.ACLs, acl)
		}
	}

	for _, entity := range img.Quotas.EntitiesOf(rc.Who.Principal.Name(), rc.Who.Host) {
		for kind, value := range img.Quotas.Of(entity) {
			if value != 0 {
				rules.Quotas = append(rules.Quotas, quota.Change{Entity: entity, Kind: quota.Kind(kind), Value: value})
			}
		}
	}
	rules.Truncated = rules.Truncated || len(rules.Quotas) > adminapi.MaxRules
	rules.Quotas = rules.Quotas[:min(len(rules.Quotas), adminapi.MaxRules)]
	return rules
}
