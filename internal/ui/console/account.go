package console

import (
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

type accountPage struct {
	*adminapi.Caller
	Own *client.OwnRules `json:"permissions,omitempty"`
}

// account shows the visitor's principal, groups, ACLs, quotas and policies as the cluster sees them, like chronik whoami.
func account(r *request) (view, error) {
	caller, err := r.WhoAmI(r.ctx)
	if err != nil {
		return view{}, err
	}
	if token := r.as().Token; token != nil { // The pooled clients know only the token's identity.
		caller.Method = "token"
		caller.Expires = token.Expires
		caller.GroupsClaim = token.GroupsClaim
		caller.ServiceIssuer = token.ServiceIssuer
		caller.ClaimMissing = token.ClaimMissing
	}

	if r.sso != nil && r.sso.Tokens.Missed != nil {
		r.notes = append(r.notes, sentence(r.sso.Tokens.Missed))
	}

	own, err := r.OwnRules(r.ctx)
	if err != nil { // A node of an older release may have responded.
		r.Note(sentence(err))
	}
	return view{Title: "Your account", Data: accountPage{caller, own}}, nil
}
