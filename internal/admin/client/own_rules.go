package client

import (
	"context"
	"errors"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// OwnRules are the ACLs, quotas and topic policies that apply to the user.
type OwnRules struct {
	// Mode is off, trial or enforce.
	Mode     string          `json:"acl_mode"`
	ACLs     []ACL           `json:"acls"`
	Quotas   []Quota         `json:"quotas"`
	Policies []policy.Report `json:"policies"`
}

// OwnRules needs no permission.
func (s *Cluster) OwnRules(ctx context.Context) (*OwnRules, error) {
	caller, err := describeTagged[adminapi.Caller](ctx, s, adminapi.CallerTag, adminapi.CallerQuery{Rules: true}, ErrNoWhoAmI)
	if err != nil {
		return nil, err
	}
	rules := caller.Rules
	if rules == nil {
		return nil, errors.New("the node does not show users their own ACLs and quotas: that needs Chronik 0.9.0 or later")
	}

	own := &OwnRules{Mode: rules.Mode, ACLs: ACLRows(rules.ACLs), Quotas: quotaRows(rules.Quotas)}
	own.Policies, err = s.Policies(ctx, adminapi.PolicyQuery{})
	if rules.Truncated {
		s.Note("You have more ACLs or quotas than are listed.")
	}
	if rules.Mode != config.AuthorizerEnforce {
		s.Note("ACLs are not enforced, so they don't limit what you may do.")
	} else if caller.Super {
		s.Note("You are a super user, so no ACL limits what you may do.")
	}
	return own, err
}

// quotaRows joins quotas that are sorted by their entities.
func quotaRows(quotas []quota.Change) []Quota {
	rows := []Quota{}
	for i, q := range quotas {
		if i == 0 || q.Entity != quotas[i-1].Entity {
			rows = append(rows, Quota{Who: entityOf(q.Entity), Limits: map[string]float64{}})
		}
		rows[len(rows)-1].Limits[q.Kind.String()] = q.Value
	}
	return rows
}

func entityOf(e quota.Entity) Entity {
	who := Entity{}
	for i, part := range []quota.Part{e.User, e.Client, e.IP} {
		switch {
		case part == quota.Default:
			who[EntityTypes[i]] = nil
		case part.Set:
			who[EntityTypes[i]] = &part.Name
		}
	}
	return who
}
