package broker

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// A request is authorised once, on the node that the client is connected to. That node's requests
// to others on the client's behalf are not checked again, because nodes trust each other.

// need is a permission that an API asks for: an operation on resources of a type. The API's handler
// checks it for each resource that a request names.
type need struct {
	op auth.Operation
	on auth.ResourceType
}

// checkAccess refuses an API that names no access while there is a policy.
func (a *api) checkAccess(p *auth.Policy) error {
	if p != nil && a.access == nil {
		return fmt.Errorf("%w: API key %d declares no permissions, and ACLs are enforced", errRequest, a.key)
	}
	return nil
}

// free is the access of an API that every connected client may use.
var free = []need{}

// caller is the client that makes the requests of a connection.
type caller struct {
	principal auth.Principal
	host      netip.Addr

	// user is the cluster's user whose password the client has shown, empty if it has shown none.
	user string
	// account is the account of that user. It is nil if the console names a user that this node did
	// not know yet: such a caller makes one request.
	account *auth.Account

	mu     sync.Mutex
	policy *auth.Policy // by which the answers below were decided
	kept   map[resource]auth.Operations
}

// newCaller returns the caller with a principal, whose requests come from an IP address.
func newCaller(p auth.Principal, host string) *caller {
	addr, _ := netip.ParseAddr(host)
	return &caller{principal: p, host: addr.Unmap().WithZone("")}
}

// deleted says whether the caller has logged in as a user that is not among users. A later user
// with the same name does not count.
func (c *caller) deleted(users *auth.Users) bool {
	if c.user == "" {
		return false
	}
	now := users.Account(c.user)
	return now == nil || c.account != nil && now != c.account
}

type resource struct {
	kind auth.ResourceType
	name string
}

// maxKept bounds the answers that are kept for a connection. For more resources, and for names
// longer than maxKeptName, the ACLs are looked up each time.
const maxKept = 512

// operations returns the operations that the caller may perform on a resource. For a resource that
// is used again and again this costs one lookup, however many ACLs there are.
func (c *caller) operations(p *auth.Policy, kind auth.ResourceType, name string) auth.Operations {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.policy != p {
		c.policy, c.kept = p, map[resource]auth.Operations{}
	}
	k := resource{kind, name}
	ops, ok := c.kept[k]
	if !ok {
		ops = p.Allowed(c.principal, c.host, kind, name)
		if len(c.kept) < maxKept && len(name) <= maxKeptName {
			c.kept[k] = ops
		}
	}
	return ops
}

// inForce is the policy that an image and this node's configs make. It is kept until either
// changes.
type inForce struct {
	img      *metadata.Image
	policy   *auth.Policy // nil while ACLs are off
	settings settings
}

// settings are the configs that a policy depends on.
type settings struct{ mode, super, static, uncovered string }

// policy returns the policy in force, nil while ACLs are off.
func (b *Broker) policy() *auth.Policy {
	img := b.cfg.Cluster.Image()
	have := b.inForce.Load()
	if have != nil && have.img == img {
		return have.policy
	}
	next := &inForce{img: img, settings: b.accessSettings(img)}
	switch {
	case next.settings.mode == config.AuthorizerOff:
	case have != nil && have.policy != nil && have.settings == next.settings && have.policy.ACLs == img.ACLs:
		next.policy = have.policy // the answers that connections keep remain valid
	default:
		next.policy = &auth.Policy{
			ACLs: img.ACLs, Super: next.settings.superUsers(),
			AllowUncovered: next.settings.uncovered == "true", Trial: next.settings.mode == config.AuthorizerTrial,
		}
	}
	b.inForce.Store(next)
	return next.policy
}

func (s settings) superUsers() map[auth.Principal]bool {
	return auth.ParseSuperUsers(s.super + ";" + s.static)
}

// Super says whether a principal is a super user, of the cluster or on this node. It does not
// matter whether ACLs apply.
func (b *Broker) Super(p auth.Principal) bool {
	return b.accessSettings(b.cfg.Cluster.Image()).superUsers()[p]
}

func (b *Broker) accessSettings(img *metadata.Image) settings {
	l := b.configLayers(img)
	s := settings{
		mode: l.BrokerValue(config.AuthorizerMode), super: l.Cluster[config.SuperUsers], static: l.Static[config.SuperUsers],
		uncovered: l.BrokerValue(config.AllowWithoutACL),
	}
	if s.mode == "" {
		s.mode = config.AuthorizerOff
		if l.BrokerValue(config.AuthorizerClass) != "" {
			s.mode = config.AuthorizerEnforce
		}
	}
	return s
}

// permit says that this node has checked a client's permissions for a request. askPeer sends a
// client's request to another node only with a permit, because the other node does not check
// permissions again. Only this file makes permits, which TestOnlyDecisionsMakePermits enforces. The
// zero permit allows nothing.
type permit struct{ given bool }

var (
	// ownPermit is for requests that a node makes for itself, not for a client.
	ownPermit = permit{true}
	// listPermit is for requests for lists. The handler removes the entries that the client may not
	// see.
	listPermit = permit{true}
)

// permit decides whether the client may do something to a resource, and logs the decision. While
// ACLs are on trial it logs refusals, but permits the requests.
func (b *Broker) permit(rc *RequestContext, op auth.Operation, kind auth.ResourceType, name string) permit {
	p := rc.policy
	if p == nil {
		return permit{true}
	}
	allowed := rc.who.operations(p, kind, name).Has(op)
	if !allowed || b.audit.LogsAllowed() {
		b.logDecision(rc, allowed, op, kind, name)
	}
	return permit{allowed || p.Trial}
}

// may is like permit, for callers that need only the decision.
func (b *Broker) may(rc *RequestContext, op auth.Operation, kind auth.ResourceType, name string) bool {
	return b.permit(rc, op, kind, name).given
}

func (b *Broker) logDecision(rc *RequestContext, allowed bool, op auth.Operation, kind auth.ResourceType, name string) {
	p, who := rc.policy, rc.who
	what := auth.Attempt{Principal: who.principal, Host: who.host, Operation: op.String(), Resource: kind.String(), Name: name}
	rule := func() string { return p.Rule(who.principal, who.host, op, kind, name) }
	if allowed {
		b.audit.Allowed(what, rule)
	} else {
		b.audit.Refused(what, p.Trial, rule)
	}
}

// sees is may without a line in the log, for lists that leave out the resources that the client may
// not see.
func (b *Broker) sees(rc *RequestContext, op auth.Operation, kind auth.ResourceType, name string) bool {
	p := rc.policy
	return p == nil || p.Trial || rc.who.operations(p, kind, name).Has(op)
}

// HidesTopics says whether ACLs are enforced, so that some clients may not know of all topics.
func (b *Broker) HidesTopics() bool {
	p := b.policy()
	return p != nil && !p.Trial
}

// topicsSeenBy returns which topics a member of a consumer group may know of, nil for all. The
// group's coordinator calls it, which in one-address mode is on another node than the client's
// connection.
func (b *Broker) topicsSeenBy(rc *RequestContext) func(topic string) bool {
	p := b.policy()
	if rc.who == nil || p == nil || p.Trial {
		return nil
	}
	return func(topic string) bool {
		return p.Allowed(rc.who.principal, rc.who.host, auth.Topic, topic).Has(auth.Describe)
	}
}

// loggedOut says whether the client has logged in as a user that was deleted since.
func (b *Broker) loggedOut(rc *RequestContext) bool {
	return rc.who != nil && rc.who.deleted(b.cfg.Cluster.Image().Users)
}

// mayCluster returns the error for a client that may not do something to the cluster, or nil.
func (b *Broker) mayCluster(rc *RequestContext, op auth.Operation) error {
	_, err := b.permitCluster(rc, op)
	return err
}

// permitCluster is like mayCluster, for requests that may be forwarded to another node: it also
// returns the permit for that.
func (b *Broker) permitCluster(rc *RequestContext, op auth.Operation) (permit, error) {
	if may := b.permit(rc, op, auth.Cluster, auth.ClusterName); may.given {
		return may, nil
	}
	if rc.policy.AllowUncovered && op != auth.Describe && op != auth.DescribeConfigs {
		return permit{}, coded(kerr.ClusterAuthorizationFailed, fmt.Sprintf("Only super users, and users with an ACL that allows %s on the cluster, may do this.", op))
	}
	return permit{}, kerr.ClusterAuthorizationFailed
}

// mayProduceIdempotently says whether the client may get a producer id: permission to write to one
// topic is enough (KIP-679).
func (b *Broker) mayProduceIdempotently(rc *RequestContext) bool {
	p := rc.policy
	return p == nil || b.sees(rc, auth.IdempotentWrite, auth.Cluster, auth.ClusterName) || p.AllowedOnAny(rc.who.principal, rc.who.host, auth.Write, auth.Topic) ||
		b.may(rc, auth.IdempotentWrite, auth.Cluster, auth.ClusterName)
}

// operationBits returns the operations of all that the client may do to a resource, for
// authorized_operations (KIP-430).
func (b *Broker) operationBits(rc *RequestContext, all auth.Operations, kind auth.ResourceType, name string) int32 {
	if p := rc.policy; p != nil && !p.Trial {
		all &= rc.who.operations(p, kind, name)
	}
	return int32(all)
}

// clusterOperationBits is operationBits for the cluster. It is empty for a client that may not
// describe the cluster.
func (b *Broker) clusterOperationBits(rc *RequestContext) int32 {
	if !b.may(rc, auth.Describe, auth.Cluster, auth.ClusterName) {
		return 0
	}
	return b.operationBits(rc, clusterOperations, auth.Cluster, auth.ClusterName)
}

// errTopicAccess has the message of Kafka's controller.
var errTopicAccess = coded(kerr.TopicAuthorizationFailed, "Authorization failed.")

// mayConfigs returns the error for a client that may not do something to the configs of a resource,
// or nil. Those of brokers belong to the cluster.
func (b *Broker) mayConfigs(rc *RequestContext, op auth.Operation, kind kmsg.ConfigResourceType, name string) error {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic && !b.may(rc, op, auth.Topic, name):
		return kerr.TopicAuthorizationFailed
	case kind == kmsg.ConfigResourceTypeGroupConfig && !b.may(rc, op, auth.Group, name):
		return kerr.GroupAuthorizationFailed
	case kind == kmsg.ConfigResourceTypeTopic, kind == kmsg.ConfigResourceTypeGroupConfig:
		return nil
	}
	return b.mayCluster(rc, op)
}

// withheldFor returns the error for a topic that withhold has removed from a request.
func withheldFor(img *metadata.Image, byID bool, name string, id [16]byte) *kerr.Error {
	if _, known := nameOf(img, byID, name, id); !known {
		return kerr.UnknownTopicID
	}
	return kerr.TopicAuthorizationFailed
}

// withhold removes topics from a request: those for which the client lacks the permission op, and
// topics that this node does not know, because it can't check permissions for them. left is the
// permit for the remaining request. restore inserts a refusal for each removed topic into the
// answer, which must have one element for each remaining topic, in order.
func withhold[Q, A any](b *Broker, rc *RequestContext, op auth.Operation, topics *[]Q, name func(*Q) (name string, known bool)) (left permit, restore func(answers *[]A, refuse func(*Q) A)) {
	nothing := func(*[]A, func(*Q) A) {}
	if rc.policy == nil || len(*topics) == 0 {
		return permit{true}, nothing
	}
	all := *topics
	kept := make([]Q, 0, len(all))
	refused := make([]bool, len(all))
	for i := range all {
		if n, known := name(&all[i]); known && b.may(rc, op, auth.Topic, n) {
			kept = append(kept, all[i])
		} else {
			refused[i] = true
		}
	}
	if len(kept) == len(all) {
		return permit{true}, nothing
	}
	*topics = kept // not null, which stands for all topics
	return permit{true}, func(answers *[]A, refuse func(*Q) A) {
		b.metrics.refusal(rc.Key, kerr.TopicAuthorizationFailed)
		out := make([]A, 0, len(all))
		rest := *answers
		for i := range all {
			switch {
			case refused[i]:
				out = append(out, refuse(&all[i]))
			case len(rest) > 0:
				out, rest = append(out, rest[0]), rest[1:]
			}
		}
		*answers = out
	}
}

// accessAfter returns the settings that a change of the configs for all brokers leads to.
func (b *Broker) accessAfter(img *metadata.Image, a alteration) (settings, error) {
	set, err := b.altered(img, a)
	if err != nil {
		return settings{}, err
	}
	next, self := *img, b.cfg.Cluster.NodeID()
	next.BrokerConfigs = map[int32]map[string]string{-1: set, self: img.BrokerConfigs[self]}
	return b.accessSettings(&next), nil
}

// accessConfigs are the authorization configs.
var accessConfigs = []string{config.AuthorizerMode, config.SuperUsers, config.AllowWithoutACL}

// keepingAccessConfigs turns a replacement of the configs for all brokers into edits that keep the
// accessConfigs that it omits. Kafka's clients do not know them, and would turn ACLs off. A
// client that names one of them takes access away by omitting the others, so only the mode stays.
//
// keepOnly also removes configs that are set while the request is on its way. The edits name the
// present ones, because a leader of an earlier release ignores keepOnly.
func (b *Broker) keepingAccessConfigs(ctx context.Context, a alteration) (alteration, error) {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" || !a.replace {
		return a, nil
	}
	img, err := b.cfg.Controller.Read(ctx) // This node's own image may lack a config that must go.
	if err != nil {
		return a, err
	}
	named := func(name string) bool {
		return slices.ContainsFunc(a.edits, func(e config.Op) bool { return e.Name == name })
	}
	replaced := slices.DeleteFunc(slices.Sorted(maps.Keys(img.BrokerConfigs[-1])), func(name string) bool { return slices.Contains(accessConfigs, name) })
	if slices.ContainsFunc(accessConfigs, named) {
		replaced = append(replaced, config.SuperUsers, config.AllowWithoutACL) // img may lack them yet
	}
	edits := slices.Clone(a.edits)
	for _, name := range replaced {
		_, known := config.Brokers.Lookup(name) // the controller refuses other names
		if known && !named(name) {
			edits = append(edits, config.Op{Kind: config.OpDelete, Name: name})
		}
	}
	return alteration{kind: a.kind, edits: edits, keepOnly: accessConfigs}, nil
}

// withoutAccessConfigs returns the change without its edits of accessConfigs, for a client that is
// no super user. checkLockOut lets such a client repeat the values that this node knows. The
// controller may have newer values, which the repetition would overwrite.
func (a alteration) withoutAccessConfigs() alteration {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" {
		return a
	}
	a.edits = slices.DeleteFunc(slices.Clone(a.edits), func(e config.Op) bool { return slices.Contains(accessConfigs, e.Name) })
	return a
}

// checkLockOut refuses two kinds of changes to the authorization configs. While ACLs are enforced,
// it refuses any change by a client that is not a super user, because the client could make itself
// one. It also refuses a change that the client could not take back afterwards.
func (b *Broker) checkLockOut(rc *RequestContext, img *metadata.Image, a alteration) error {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" || rc.who == nil {
		return nil
	}
	set, err := b.altered(img, a)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(accessConfigs, func(name string) bool { return set[name] != img.BrokerConfigs[-1][name] }) {
		return nil
	}
	if p := rc.policy; p != nil && !p.Trial && !p.Super[rc.who.principal] {
		return superOnly{b.refuseToGovern(rc, auth.AlterConfigs, "Only a super user may change the super users, and whether ACLs apply.")}
	}
	if s, err := b.accessAfter(img, a); err != nil {
		return err
	} else if s.mode == config.AuthorizerEnforce && !s.superUsers()[rc.who.principal] {
		return coded(kerr.InvalidRequest, fmt.Sprintf("ACLs can be enforced only by a super user, and %s would be none. "+
			"Log in as a user in super.users, or add this one.", rc.who.principal))
	}
	return nil
}
