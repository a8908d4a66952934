package access

import "github.com/chronik-go/chronik/internal/auth"

// Subject is the client to authorize, together with the policy to apply.
type Subject struct {
	// Who is nil for a request that another node forwarded without the client's principal.
	Who *Caller
	// Policy is nil while ACLs are off, and if another node has already authorized the request.
	Policy *auth.Policy
}

// Permit says that this node has checked a client's permissions for a request. A client's
// request is sent to another node only with a permit, because the other node does not check
// permissions again. Only this file makes permits. The zero Permit allows nothing.
type Permit struct{ given bool }

var (
	// OwnPermit is for requests that a node makes for itself, not for a client.
	OwnPermit = Permit{true}
	// ListPermit is for requests that list groups or transactions. The handler removes the entries that the client may
	// not see.
	ListPermit = Permit{true}
)

// Given says whether the permit allows the request.
func (p Permit) Given() bool { return p.given }

// Permit decides whether the client may do something to a resource, and logs the decision. While ACLs
// are in trial mode it logs refusals, but permits the requests.
func (g *Guard) Permit(s Subject, op auth.Operation, kind auth.ResourceType, name string) Permit {
	p := s.Policy
	if p == nil {
		return Permit{true}
	}
	allowed := s.Who.operations(p, kind, name).Has(op)
	if !allowed || g.cfg.Audit.LogsAllowed() {
		g.logDecision(s, allowed, op, kind, name)
	}
	return Permit{allowed || p.Trial}
}

// May is like Permit, for callers that need only the decision.
func (g *Guard) May(s Subject, op auth.Operation, kind auth.ResourceType, name string) bool {
	return g.Permit(s, op, kind, name).given
}

func (g *Guard) logDecision(s Subject, allowed bool, op auth.Operation, kind auth.ResourceType, name string) {
	p, who := s.Policy, s.Who
	what := auth.Attempt{Principal: who.Principal, Host: who.Host, Operation: op.String(), Resource: kind.String(), Name: name}
	rule := func() string { return p.Rule(who.Identity, who.Host, op, kind, name) }
	if allowed {
		g.cfg.Audit.Allowed(what, rule)
	} else {
		g.cfg.Audit.Refused(what, p.Trial, rule)
	}
}

// Sees is May without a line in the log, for lists that leave out the resources that the client may
// not see.
func (g *Guard) Sees(s Subject, op auth.Operation, kind auth.ResourceType, name string) bool {
	p := s.Policy
	return p == nil || p.Trial || s.Who.operations(p, kind, name).Has(op)
}

// TopicsSeenBy returns a filter for the topics that a consumer group member may describe, or nil if all topics are
// allowed. It is called on the group coordinator's node, which in proxy mode may differ from the node that the client
// is connected to.
func (g *Guard) TopicsSeenBy(s Subject) func(topic string) bool {
	p := g.Policy()
	if s.Who == nil || p == nil || p.Trial {
		return nil
	}
	return func(topic string) bool {
		return p.Allowed(s.Who.Identity, s.Who.Host, auth.Topic, topic).Has(auth.Describe)
	}
}

// TransactionalIDsSeenBy returns a filter for the transactional ids that a client may describe. It also works for a
// request that another node has forwarded with the client's principal.
func (g *Guard) TransactionalIDsSeenBy(s Subject) func(id string) bool {
	p := s.Policy
	if p == nil {
		p = g.Policy()
	}
	if s.Who == nil || !Enforced(p) {
		return func(string) bool { return true }
	}
	return func(id string) bool {
		return p.Allowed(s.Who.Identity, s.Who.Host, auth.TransactionalID, id).Has(auth.Describe)
	}
}

// MayProduceIdempotently says whether the client may get a producer id: permission to write to one
// topic is enough (KIP-679).
func (g *Guard) MayProduceIdempotently(s Subject) bool {
	p := s.Policy
	return p == nil || g.Sees(s, auth.IdempotentWrite, auth.Cluster, auth.ClusterName) || p.AllowedOnAny(s.Who.Identity, s.Who.Host, auth.Write, auth.Topic) ||
		g.May(s, auth.IdempotentWrite, auth.Cluster, auth.ClusterName)
}

// OperationBits returns the operations in the set all that the client may perform on a resource, as the bit field
// authorized_operations (KIP-430).
func (g *Guard) OperationBits(s Subject, all auth.Operations, kind auth.ResourceType, name string) int32 {
	if p := s.Policy; p != nil && !p.Trial {
		all &= s.Who.operations(p, kind, name)
	}
	return int32(all)
}

// Withhold removes topics from a request: those for which the client lacks the permission op, and
// topics that this node does not know, because it can't check permissions for them. left is the
// permit for the remaining request. refused says for each of the former topics whether it was
// removed, and is nil if none was.
func Withhold[Q any](g *Guard, s Subject, op auth.Operation, topics *[]Q, name func(*Q) (name string, known bool)) (left Permit, refused []bool) {
	if s.Policy == nil || len(*topics) == 0 {
		return Permit{true}, nil
	}
	all := *topics
	kept := make([]Q, 0, len(all))
	refused = make([]bool, len(all))
	for i := range all {
		if n, known := name(&all[i]); known && g.May(s, op, auth.Topic, n) {
			kept = append(kept, all[i])
		} else {
			refused[i] = true
		}
	}
	if len(kept) == len(all) {
		return Permit{true}, nil
	}
	*topics = kept // never nil, because a null list means all topics
	return Permit{true}, refused
}
