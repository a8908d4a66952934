package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// This file has the shared code of the APIs that describe or change configs of topics, brokers and
// groups.

// configError gives an error of package config its code in Kafka: INVALID_REQUEST if the request is not valid,
// INVALID_CONFIG if a name or value is not.
func configError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, config.ErrNullValue), errors.Is(err, config.ErrReadOnly):
		return request.Coded(kerr.InvalidRequest, err.Error())
	default:
		return request.Coded(kerr.InvalidConfig, err.Error())
	}
}

// entryValue returns the value to show to clients, nil for null and for secrets.
func entryValue(e config.Entry) *string {
	if e.Null || e.Def.Secret {
		return nil
	}
	v := e.Value
	return &v
}

var errGroupWithoutName = request.Coded(kerr.InvalidRequest, "The group's name must not be empty.")

func unsupportedResource(t kmsg.ConfigResourceType) error {
	return request.Coded(kerr.InvalidRequest,
		fmt.Sprintf("Configs of resource type %d (%s) are not supported: only topics, brokers and groups have configs", int8(t), t))
}

// alteration has the changes to one resource. replace says that its other configs return to their
// defaults, as in AlterConfigs.
type alteration struct {
	kind    kmsg.ConfigResourceType
	name    string
	edits   []config.Op
	replace bool
	// keepOnly, if not empty, removes the broker configs that neither it nor edits name
	// (controller.ConfigChange.KeepOnly).
	keepOnly []string
}

// configEditor validates, authorizes, applies and logs changes of topic, broker and group configs. access_configs.go,
// peer_authentication.go and dead_letters.go have its checks of the configs that grant access.
type configEditor struct {
	env         *request.Env
	guard       *access.Guard
	audit       *auth.Audit
	authorizer  *authorizer
	dlq         *dlqAuthorizer
	front       *frontBroker
	nodeConfigs *nodeConfigs
	propagation *propagation
}

// alterConfigs makes the changes, and returns an error or nil for each. Then it waits until all
// live nodes know them, for configsVisible at most.
func (ce *configEditor) alterConfigs(ctx context.Context, rc *request.Context, changes []alteration, validateOnly bool) []error {
	ctx, cancel := clock.WithTimeout(ctx, ce.env.Clock, ce.env.RequestTimeout)
	defer cancel()
	type resource struct {
		kind kmsg.ConfigResourceType
		name string
	}
	img := ce.env.Cluster.Image()
	changes = slices.Clone(changes)
	count := make(map[resource]int, len(changes))
	for i := range changes {
		a := &changes[i]
		// The id in a request to drain a node always means a real node, even a removed node. It is never translated as
		// the id of proxy mode's virtual broker.
		ofDrain := func(e config.Op) bool { return e.Name == config.Drain || e.Name == config.DrainRate }
		drains := !a.replace && slices.ContainsFunc(a.edits, ofDrain)
		if a.kind == kmsg.ConfigResourceTypeBroker && !drains {
			a.name = ce.front.nodeNamed(rc, img, a.name)
		}
		count[resource{a.kind, a.name}]++
	}
	errs := make([]error, len(changes))
	var ask []controller.ConfigChange
	var at []int               // the index in changes of each change in ask
	var requested []alteration // each change in ask as the client has sent it
	for i, a := range changes {
		if count[resource{a.kind, a.name}] > 1 {
			errs[i] = request.Coded(kerr.InvalidRequest, "Each resource must appear at most once.")
			continue
		}
		if errs[i] = ce.authorizer.mayConfigs(rc, auth.AlterConfigs, a.kind, a.name); errs[i] != nil {
			continue
		}
		if errs[i] = ce.checkAlteration(img, a); errs[i] != nil {
			continue
		}
		if errs[i] = ce.mayKeepJobs(rc, a); errs[i] != nil {
			continue
		}
		if errs[i] = ce.mayDelayJobs(rc, img, a); errs[i] != nil {
			continue
		}
		a = a.keepingAccessConfigs()
		sent := changes[i]
		changes[i] = a
		if errs[i] = ce.checkLockOut(rc, img, a); errs[i] != nil {
			continue
		}
		if errs[i] = ce.checkPeerAuthentication(ctx, img, a); errs[i] != nil {
			continue
		}
		director, err := ce.checkDirector(ctx, rc, img, a)
		if err != nil {
			errs[i] = err
			continue
		}
		if p := ce.authorizer.administration(rc); p != nil && !p.IsSuper(rc.Who.Identity) {
			a = a.withoutAccessConfigs()
		}
		ask = append(ask, controller.ConfigChange{
			Resource: controller.Resource{Type: controller.ResourceType(a.kind), Name: a.name}, Ops: a.edits, Replace: a.replace, KeepOnly: a.keepOnly,
			Director: director,
		})
		at = append(at, i)
		requested = append(requested, sent)
	}
	if len(ask) == 0 {
		return errs
	}

	log := changeLog{audit: ce.audit, rc: rc, dryRun: validateOnly}
	defer log.end()
	if !validateOnly {
		log.announceList("resources", namesOf(requested, alteration.logName))
	}

	results := ce.env.Controller.AlterConfigs(ctx, ask, validateOnly)
	var index uint64
	warned := caveats{}
	for i, slot := range at {
		errs[slot] = request.ErrShortResult
		if i < len(results) {
			errs[slot] = results[i].Err
		}
		log.failure(errs[slot], "resources", requested[i].logName())
		if errs[slot] != nil || validateOnly {
			continue
		}

		index = max(index, results[i].Index)
		ce.warnInert(changes[slot])
		before := currentConfigs(img, changes[slot])
		if after, err := ce.altered(img, changes[slot]); err == nil {
			log.configs(configChange{requested[i], before, after})
			warned.of(ce.env.Logger, changes[slot].name, before, after)
		}
	}
	if !validateOnly && index > 0 {
		ctx, cancel := clock.WithTimeout(ctx, ce.env.Clock, configsVisible)
		defer cancel()
		if slices.ContainsFunc(changes, func(a alteration) bool { return a.kind == kmsg.ConfigResourceTypeBroker }) {
			ce.propagation.awaitPermissions(ctx, index) // Broker configs include the authorization configs.
		} else {
			ce.propagation.awaitImages(ctx, index)
		}
	}
	return errs
}

// mayKeepJobs denies setting config.ShareKeep, which retains a share group's unfinished records, for a topic whose
// retention the client may not change.
func (ce *configEditor) mayKeepJobs(rc *request.Context, a alteration) error {
	for _, e := range a.edits {
		if e.Name != config.ShareKeep || e.Kind == config.OpDelete || e.Value == nil {
			continue
		}
		kept, _ := config.ParseKept(*e.Value)
		for _, topic := range kept.Topics() {
			if !ce.guard.May(rc.Subject, auth.AlterConfigs, auth.Topic, topic) {
				return request.Coded(kerr.TopicAuthorizationFailed,
					fmt.Sprintf("Keeping the jobs of %s needs the permission AlterConfigs on that topic.", request.ShortName(topic)))
			}
		}
	}
	return nil
}

// shortDelay is the longest delivery delay that needs no permission beyond its group.
const shortDelay = 24 * time.Hour

// mayDelayJobs denies raising config.ShareDeliveryDelay above shortDelay, unless the client may change the cluster's
// retention. A delay extends the retention of every topic that the group will ever read, so no topic's ACL can decide.
func (ce *configEditor) mayDelayJobs(rc *request.Context, img *metadata.Image, a alteration) error {
	if a.kind != kmsg.ConfigResourceTypeGroupConfig {
		return nil
	}
	after, err := ce.altered(img, a)
	if err != nil {
		return err
	}

	delayIn := func(set map[string]string) int64 { return config.Layers{}.Group(set).Int(config.ShareDeliveryDelay) }
	free := max(shortDelay.Milliseconds(), delayIn(currentConfigs(img, a)))
	if delayIn(after) <= free || ce.guard.May(rc.Subject, auth.AlterConfigs, auth.Cluster, auth.ClusterName) {
		return nil
	}
	return request.Coded(kerr.ClusterAuthorizationFailed, "A delivery delay extends the retention of every topic that "+
		"the group reads. More than a day needs the permission AlterConfigs on the cluster.")
}

// warnInert warns about configs of a broker that were set and have no effect.
func (ce *configEditor) warnInert(a alteration) {
	for _, e := range a.edits {
		if d, ok := config.Brokers.Lookup(e.Name); ok && d.Inert && e.Value != nil && a.kind == kmsg.ConfigResourceTypeBroker {
			ce.env.Logger.Warn("a Kafka config that is set has no effect", "name", e.Name, "why", d.Doc)
		}
	}
}

// caveats are the warnings about values of configs that one request has logged.
type caveats map[string]bool

// of logs a warning for each new topic or broker config value that is not applied exactly as set.
func (warned caveats) of(log *slog.Logger, resource string, before, after map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(after)) {
		caveat := cmp.Or(config.Topics.Caveat(name, after[name]), config.Brokers.Caveat(name, after[name]))
		if caveat == "" || after[name] == before[name] || warned[caveat] {
			continue
		}

		warned[caveat] = true
		if name == config.RemoteReplication {
			log.Warn("remote replication is enabled", "resource", resource, "why", caveat)
		} else {
			log.Warn("a config is not used as it was set", "resource", resource, "why", caveat)
		}
	}
}

// checkAlteration refuses changes that are not valid, with Kafka's errors. This node's image may be
// older than the controller's, and lack a topic that is new. So the controller checks everything
// again.
func (ce *configEditor) checkAlteration(img *metadata.Image, a alteration) error {
	_, err := ce.altered(img, a)
	return err
}

// altered returns the configs that a resource has after a change.
func (ce *configEditor) altered(img *metadata.Image, a alteration) (set map[string]string, err error) {
	layers := ce.nodeConfigs.configLayers(img)
	switch a.kind {
	case kmsg.ConfigResourceTypeTopic:
		if a.name == "" {
			return nil, request.Coded(kerr.InvalidRequest, "The topic's name must not be empty.")
		}
		if a.name == metadata.MetadataTopic {
			return nil, request.Coded(kerr.UnknownTopicOrPartition, "")
		}
		set, err = config.AlterTopic(a.base(currentConfigs(img, a)), a.edits, layers)
		metadata.KeepCompacted(a.name, set)
		if err == nil {
			img.Policies.ResetToDefaults(a.name, currentConfigs(img, a), set)
			return set, keepMirrored(img.Topics.At(a.name), set)
		}
	case kmsg.ConfigResourceTypeBroker:
		if a.name != "" {
			id, e := strconv.ParseInt(a.name, 10, 32)
			if e != nil || id < 0 {
				return nil, request.Coded(kerr.InvalidRequest, fmt.Sprintf("Broker id must be an integer, but it is: %.64q", a.name))
			}
			if img.Nodes[int32(id)] == nil {
				return nil, request.Coded(kerr.InvalidRequest, fmt.Sprintf("There is no broker %d in the cluster", id))
			}
		}
		layers.Broker = nil // APPEND and SUBTRACT must not start from this node's own value.
		set, err = config.AlterBroker(a.base(currentConfigs(img, a)), a.edits, layers)
		if errors.Is(err, config.ErrInvalidValue) {
			return nil, request.Coded(kerr.InvalidRequest, err.Error()) // Kafka's code for a broker; a topic's is INVALID_CONFIG
		}
	case kmsg.ConfigResourceTypeGroupConfig:
		if a.name == "" {
			return nil, errGroupWithoutName
		}
		set, err = config.AlterGroup(a.base(currentConfigs(img, a)), a.edits, layers)
	default:
		return nil, unsupportedResource(a.kind)
	}
	return set, configError(err)
}

// base returns the configs that the edits change, given those that are set now.
func (a alteration) base(now map[string]string) map[string]string {
	if a.replace {
		return nil
	}
	if len(a.keepOnly) > 0 {
		return config.KeepOnlyBroker(now, a.keepOnly)
	}
	return now
}

// currentConfigs returns the configs that are set on a resource in the image, nil if there are
// none.
func currentConfigs(img *metadata.Image, a alteration) map[string]string {
	if a.kind == kmsg.ConfigResourceTypeTopic {
		if t := img.Topics.At(a.name); t != nil {
			return t.Configs
		}
		return nil
	}
	if a.kind == kmsg.ConfigResourceTypeGroupConfig {
		return img.GroupConfigs.At(a.name)
	}
	id := int64(-1)
	if a.name != "" {
		id, _ = strconv.ParseInt(a.name, 10, 32) // checkAlteration has checked it
	}
	return img.BrokerConfigs[int32(id)]
}
