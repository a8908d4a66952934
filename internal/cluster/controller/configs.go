package controller

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

func (r *round) alterConfigs(d *decision, asked []*controllerpb.AskAlterConfigs_Change, marks itemMarks) *controllerpb.Command {
	op := &controllerpb.SetConfigs{}
	forAll := &controllerpb.ConfigUpdate{Node: allBrokers}
	maxGroups := r.cfg.Limits.ConfiguredGroups

	// The builder does not show this command's changes yet, so these variables track them.
	groups := r.builder.ConfiguredGroups()
	var drained []int32

	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		if alreadyDone {
			return nil, 0, nil
		}
		ch := asked[i]
		u, err := r.configUpdate(d, ch)
		if err != nil {
			return nil, 0, err
		}

		addsGroup := u.Group != "" && len(u.Set) > 0 && len(r.builder.GroupConfigs(u.Group)) == 0
		if addsGroup && groups >= maxGroups {
			return nil, 0, reject(ErrPolicy, "the limit of %d groups with their own configs is reached: "+
				"delete the configs of other groups first", maxGroups)
		}
		isBroker := ResourceType(ch.Type) == ResourceBroker
		startsDrain := isBroker && Drains(updatedConfigs(nil, u)) && !Drains(r.builder.BrokerConfigs(u.Node))
		if startsDrain {
			if err := r.checkDrain(u.Node, drained); err != nil {
				return nil, 0, err
			}
		}
		if err := r.reviewConfigs(ch, u); err != nil {
			return nil, 0, err
		}

		if addsGroup {
			groups++
		}
		if startsDrain {
			drained = append(drained, u.Node)
			r.passThrottleToDrain(u, forAll, ch)
		}
		if isBroker {
			r.endThrottleWithDrain(u)
		}
		bytes := 0
		if u.Group != "" {
			bytes += r.updateDirector(forAll, ch, u)
		}
		if changesConfigs(u) {
			op.Updates = append(op.Updates, u)
			bytes += encodedSize(u)
		}
		return nil, bytes, nil
	})

	if changesConfigs(forAll) {
		op.Updates = append(op.Updates, forAll)
	}
	if len(op.Updates) == 0 {
		return nil
	}
	r.cachedPlacer = nil // It has the old drain flags.
	return &controllerpb.Command{Op: &controllerpb.Command_SetConfigs{SetConfigs: op}}
}

func changesConfigs(u *controllerpb.ConfigUpdate) bool { return len(u.Set) > 0 || len(u.Remove) > 0 }

// configUpdate decides one resource: the configs to set and to remove, as a difference to the
// current ones.
func (r *round) configUpdate(d *decision, ch *controllerpb.AskAlterConfigs_Change) (*controllerpb.ConfigUpdate, *Error) {
	kind := ResourceType(ch.Type)
	if d.duplicates[changeKey(ch)] {
		return nil, reject(ErrInvalidRequest, "%s is in the request twice", Resource{Type: kind, Name: ch.Resource})
	}
	u, have, err := r.findResource(ch)
	if err != nil {
		return nil, err
	}

	layers := r.configLayers()
	if kind == ResourceBroker {
		if d.automatic() {
			return historyUpdate(u.Node, ch), nil
		}
		layers.Broker = nil // Appending to or subtracting from a list must not start from the leader's own value.
	}
	want, err := alteredConfigs(kind, have, ch, layers)
	if err != nil {
		return nil, err
	}

	switch kind {
	case ResourceBroker:
		err = r.completeBrokerConfigs(u.Node, ch, have, want)
	case ResourceGroup:
		err = r.checkConfigGrowth(ch, want, configBytes(have))
	case ResourceTopic:
		err = r.completeTopicConfigs(ch, have, want)
	}
	if err != nil {
		return nil, err
	}

	u.Set, u.Remove = diffConfigs(have, want)
	if len(u.Set) > 0 {
		if err := checkItemSize(u); err != nil {
			return nil, err
		}
	}
	return u, nil
}

// findResource returns an empty update of the resource that a change names, and the configs that it has now.
func (r *round) findResource(
	ch *controllerpb.AskAlterConfigs_Change,
) (u *controllerpb.ConfigUpdate, have map[string]string, rejection *Error) {
	switch ResourceType(ch.Type) {
	case ResourceTopic:
		t := r.builder.Topic(ch.Resource)
		if t == nil {
			return nil, nil, reject(ErrUnknownTopic, "there is no topic %q", ch.Resource)
		}
		return &controllerpb.ConfigUpdate{Topic: t.ID[:]}, t.Configs, nil

	case ResourceBroker:
		node := int32(allBrokers)
		if ch.Resource != "" {
			id, err := strconv.ParseInt(ch.Resource, 10, 32)
			if err != nil || id < 0 {
				return nil, nil, reject(ErrInvalidRequest, "Broker id must be an integer, but it is: %.64q", ch.Resource)
			}
			node = int32(id)
			if r.builder.Node(node) == nil {
				return nil, nil, reject(ErrUnknownNode, "There is no broker %d in the cluster", node)
			}
		}
		return &controllerpb.ConfigUpdate{Node: node}, r.builder.BrokerConfigs(node), nil

	case ResourceGroup:
		if ch.Resource == "" {
			return nil, nil, reject(ErrInvalidRequest, "the group name must not be empty")
		}
		return &controllerpb.ConfigUpdate{Group: ch.Resource}, r.builder.GroupConfigs(ch.Resource), nil
	}
	return nil, nil, reject(ErrInvalidRequest,
		"configurations belong to topics, brokers and groups, not to resources of type %d", ch.Type)
}

// completeBrokerConfigs checks a change of broker configs from have to want. It edits want to keep the configs that
// the cluster maintains itself.
func (r *round) completeBrokerConfigs(node int32, ch *controllerpb.AskAlterConfigs_Change, have, want map[string]string) *Error {
	if err := r.checkBrokerOps(node, ch); err != nil {
		return err
	}
	r.keepPreviousClaim(have, want)
	if history, stored := have[metadata.BalancerHistory]; stored {
		want[metadata.BalancerHistory] = history // A client that replaces all configs does not know of it.
	}

	return r.checkConfigGrowth(ch, want, max(configBytes(have), freeBrokerConfigBytes))
}

// completeTopicConfigs checks a change of a topic's configs from have to want. It edits want to keep the configs that
// the internal topics and the schema registry's topic need.
func (r *round) completeTopicConfigs(ch *controllerpb.AskAlterConfigs_Change, have, want map[string]string) *Error {
	if err := r.checkConfigGrowth(ch, want, configBytes(have)); err != nil {
		return err
	}

	topic := ch.Resource
	metadata.KeepCompacted(topic, want)
	if !ch.ForLink && r.builder.Policies().ResetToDefaults(topic, have, want) {
		if err := config.ValidateTopic(want, r.configLayers()); err != nil {
			return configError(ResourceTopic, err)
		}
	}
	if err := r.checkTiering(topic, have, want); err != nil {
		return err
	}
	return protectRegistry(r.builder.Topic(topic), want, ch.Replace)
}

// checkConfigGrowth applies the limit on the image's size to a change that makes a resource's configs larger than
// freeBytes, or that stores the groups of a director.
func (r *round) checkConfigGrowth(ch *controllerpb.AskAlterConfigs_Change, want map[string]string, freeBytes int) *Error {
	if configBytes(want) > freeBytes || len(ch.DirectorGroups) > 0 {
		return r.checkImageSize()
	}
	return nil
}

// diffConfigs returns the configs to set and to remove that turn have into want, each in order of name.
func diffConfigs(have, want map[string]string) (set []*controllerpb.Config, remove []string) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if old, ok := have[name]; !ok || old != want[name] {
			set = append(set, &controllerpb.Config{Name: name, Value: want[name]})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if _, ok := want[name]; !ok {
			remove = append(remove, name)
		}
	}
	return set, remove
}

// freeBrokerConfigBytes is the size up to which a broker's configs may grow even after the image has reached
// Limits.ImageBytes, so that an operator can still drain a node or name a super user.
const freeBrokerConfigBytes = 16 << 10

// configBytes returns the size of the configs that clients have set.
func configBytes(configs map[string]string) (n int) {
	for name, value := range configs {
		if !strings.HasPrefix(name, metadata.DirectorPrefix) {
			n += len(name) + len(value)
		}
	}
	return n
}

// checkBrokerOps rejects a cluster-wide config that is set for a single node, and a drain that is set for all
// nodes. A deletion is always allowed.
func (r *round) checkBrokerOps(node int32, ch *controllerpb.AskAlterConfigs_Change) *Error {
	for _, op := range ch.Ops {
		if op.Kind == int32(config.OpDelete) {
			continue
		}
		if op.Name == config.Drain || op.Name == config.DrainRate {
			if node == allBrokers {
				return reject(ErrInvalidRequest, "%s can only be set for a single node, "+
					"because a drain needs other nodes to move replicas to", op.Name)
			}
			continue
		}

		def, known := config.Brokers.Lookup(op.Name)
		if !known || !def.ForAll {
			continue
		}
		if node != allBrokers {
			return reject(ErrInvalidRequest,
				"%s applies to the whole cluster: set it for all brokers, and not for broker %d", op.Name, node)
		}
	}
	return nil
}

// alteredConfigs returns everything that is set on a resource after a change.
func alteredConfigs(
	kind ResourceType, have map[string]string, ch *controllerpb.AskAlterConfigs_Change, layers config.Layers,
) (map[string]string, *Error) {
	if ch.Replace {
		have = nil
	}
	if len(ch.KeepOnly) > 0 {
		have = config.KeepOnlyBroker(have, ch.KeepOnly)
	}

	ops := make([]config.Op, len(ch.Ops))
	for i, op := range ch.Ops {
		if op.Kind != int32(config.OpKind(op.Kind)) { // The conversion would truncate it.
			return nil, reject(ErrInvalidRequest, "Unknown config operation %d for %s", op.Kind, op.Name)
		}
		ops[i] = config.Op{Kind: config.OpKind(op.Kind), Name: op.Name, Value: op.Value}
	}

	var want map[string]string
	var err error
	switch kind {
	case ResourceTopic:
		want, err = config.AlterTopic(have, ops, layers)
	case ResourceBroker:
		want, err = config.AlterBroker(have, ops, layers)
	case ResourceGroup:
		want, err = config.AlterGroup(have, ops, layers)
	}
	if err != nil {
		return nil, configError(kind, err)
	}
	return want, nil
}

// configLayers returns the broker configs of this node, which supply the defaults for unset configs.
func (r *round) configLayers() config.Layers {
	return config.Layers{
		Broker:  r.builder.BrokerConfigs(r.cfg.NodeID),
		Cluster: r.builder.BrokerConfigs(allBrokers),
		Static:  r.cfg.StaticConfigs,
	}
}

// configError gives an error of package config the kind that Kafka answers with. For a broker, a
// bad value is a bad request; for a topic or a group it is a bad config.
func configError(kind ResourceType, err error) *Error {
	badBrokerValue := kind == ResourceBroker && errors.Is(err, config.ErrInvalidValue)
	if badBrokerValue || errors.Is(err, config.ErrNullValue) || errors.Is(err, config.ErrReadOnly) {
		return reject(ErrInvalidRequest, "%v", err)
	}
	return reject(ErrInvalidConfig, "%v", err)
}
