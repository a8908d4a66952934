package controller

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

func (r *round) alterConfigs(d *decision, asked []*controllerpb.AskAlterConfigs_Change, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	op := &controllerpb.SetConfigs{}
	groups, most := r.b.ConfiguredGroups(), r.c.cfg.Limits.ConfiguredGroups
	directors := &controllerpb.ConfigUpdate{Node: -1}
	var drained []int32 // nodes that this command drains; the builder does not show them as drained yet
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		ch := asked[i]
		if already {
			return nil, 0, nil
		}
		u, err := r.configUpdate(d, ch)
		if err != nil {
			return nil, 0, err
		}
		addsGroup := u.Group != "" && len(u.Set) > 0 && len(r.b.GroupConfigs(u.Group)) == 0
		if addsGroup && groups >= most {
			return nil, 0, refuse(ErrPolicy, "the limit of %d groups with their own configs is reached: delete the configs of other groups first", most)
		}
		broker := ResourceType(ch.Type) == ResourceBroker
		startsDrain := broker && Drains(updated(nil, u)) && !Drains(r.b.BrokerConfigs(u.Node))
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
		}
		bytes := 0
		if u.Group != "" {
			bytes += r.updateDirector(directors, ch, u)
		}
		if changesConfigs(u) {
			op.Updates = append(op.Updates, u)
			bytes += proto.Size(u) + 4
		}
		return nil, bytes, nil
	})
	if changesConfigs(directors) {
		op.Updates = append(op.Updates, directors)
	}
	if len(op.Updates) == 0 {
		return nil
	}
	r.places = nil // the cached placer has the old drain flags
	return &controllerpb.Command{Op: &controllerpb.Command_SetConfigs{SetConfigs: op}}
}

func changesConfigs(u *controllerpb.ConfigUpdate) bool { return len(u.Set) > 0 || len(u.Remove) > 0 }

// configUpdate decides one resource: the configs to set and to remove, as a difference to the
// current ones.
func (r *round) configUpdate(d *decision, ch *controllerpb.AskAlterConfigs_Change) (*controllerpb.ConfigUpdate, *Error) {
	res := Resource{Type: ResourceType(ch.Type), Name: ch.Resource}
	u := &controllerpb.ConfigUpdate{}
	if d.dups[changeKey(ch)] {
		return nil, refuse(ErrInvalidRequest, "%s is in the request twice", res)
	}
	var have map[string]string
	layers := r.configLayers()
	switch res.Type {
	case ResourceTopic:
		t := r.b.Topic(ch.Resource)
		if t == nil {
			return nil, refuse(ErrUnknownTopic, "there is no topic %q", ch.Resource)
		}
		u.Topic, have = t.ID[:], t.Configs
	case ResourceBroker:
		u.Node = -1
		if ch.Resource != "" {
			id, err := strconv.ParseInt(ch.Resource, 10, 32)
			if err != nil || id < 0 {
				return nil, refuse(ErrInvalidRequest, "Broker id must be an integer, but it is: %.64q", ch.Resource)
			}
			if u.Node = int32(id); r.b.Node(u.Node) == nil {
				return nil, refuse(ErrUnknownNode, "There is no broker %d in the cluster", u.Node)
			}
		}
		have = r.b.BrokerConfigs(u.Node)
		if d.planned != nil {
			return historyUpdate(u.Node, ch), nil
		}
		layers.Broker = nil // Appending to or subtracting from a list must not start from the leader's own value.
	case ResourceGroup:
		if ch.Resource == "" {
			return nil, refuse(ErrInvalidRequest, "the group name must not be empty")
		}
		u.Group, have = ch.Resource, r.b.GroupConfigs(ch.Resource)
	default:
		return nil, refuse(ErrInvalidRequest, "configurations belong to topics, brokers and groups, not to resources of type %d", ch.Type)
	}
	want, err := alteredConfigs(res.Type, have, ch, layers)
	if err != nil {
		return nil, err
	}
	if r.narrowBounds() {
		inForce := config.Topics.InForce(config.Brokers.InForce(want))
		for name, value := range want {
			if value != have[name] {
				want[name] = inForce[name]
			}
		}
	}
	free := configBytes(have)
	if res.Type == ResourceBroker {
		if err := r.checkBrokerConfigs(u.Node, ch); err != nil {
			return nil, err
		}
		if err := r.keepPreviousClaim(have, want); err != nil {
			return nil, err
		}
		if history, stored := have[metadata.BalancerHistory]; stored {
			want[metadata.BalancerHistory] = history // A client that replaces all configs does not know of it.
		}
		free = max(free, freeBrokerConfigBytes)
	}
	if configBytes(want) > free || len(ch.DirectorGroups) > 0 {
		if err := r.checkImageSize(); err != nil {
			return nil, err
		}
	}
	if res.Type == ResourceBroker {
		if err := refuseOlderThan(r, config.Brokers.PeerVersion(want)); err != nil {
			return nil, err
		}
	}
	if res.Type == ResourceGroup {
		if err := refuseOlderThan(r, config.Groups.PeerVersion(want)); err != nil {
			return nil, err
		}
	}
	if res.Type == ResourceTopic {
		metadata.KeepCompacted(res.Name, want)
		if err := checkTiering(r, res.Name, have, want); err != nil {
			return nil, err
		}
		if err := checkTopicConfigs(r, want); err != nil {
			return nil, err
		}
		if err := keepRegistry(r.b.Topic(res.Name), want, ch.Replace); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if old, ok := have[name]; !ok || old != want[name] {
			u.Set = append(u.Set, &controllerpb.Config{Name: name, Value: want[name]})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if _, ok := want[name]; !ok {
			u.Remove = append(u.Remove, name)
		}
	}
	if len(u.Set) == 0 {
		return u, nil
	}
	return u, checkItemSize(u)
}

// narrowBounds reports whether a number outside a config's supported range must be clamped before it is stored. A
// node of an earlier release would use the default for such a number, and refuse further changes to its topic.
func (r *round) narrowBounds() bool { return r.c.cfg.WideBounds != nil && !r.c.cfg.WideBounds() }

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

// checkBrokerConfigs rejects a cluster-wide config that is set for a single node, a drain that is set for all nodes,
// and a config that a node of an older release would ignore.
func (r *round) checkBrokerConfigs(node int32, ch *controllerpb.AskAlterConfigs_Change) *Error {
	for _, op := range ch.Ops {
		d, ok := config.Brokers.Lookup(op.Name)
		switch {
		case op.Name == config.Drain && op.Kind != int32(config.OpDelete):
			if node == -1 {
				return refuse(ErrInvalidRequest, "%s can only be set for a single node, because a drain needs other nodes to move replicas to", op.Name)
			}
		case !ok || !d.ForAll || op.Kind == int32(config.OpDelete):
		case node != -1:
			return refuse(ErrInvalidRequest, "%s applies to the whole cluster: set it for all brokers, and not for broker %d", op.Name, node)
		case op.Name == config.AuthorizerMode:
			if err := r.olderNode(); err != nil {
				return err
			}
		}
	}
	return nil
}

// alteredConfigs returns everything that is set on a resource after a change.
func alteredConfigs(kind ResourceType, have map[string]string, ch *controllerpb.AskAlterConfigs_Change, layers config.Layers) (map[string]string, *Error) {
	if ch.Replace {
		have = nil
	}
	if len(ch.KeepOnly) > 0 {
		have = maps.Clone(have)
		maps.DeleteFunc(have, func(name, _ string) bool {
			_, known := config.Brokers.Lookup(name) // keep unknown configs, which a later release may have set
			return known && !slices.Contains(ch.KeepOnly, name)
		})
	}
	ops := make([]config.Op, len(ch.Ops))
	for i, op := range ch.Ops {
		if op.Kind != int32(config.OpKind(op.Kind)) {
			return nil, refuse(ErrInvalidRequest, "Unknown config operation %d for %s", op.Kind, op.Name)
		}
		ops[i] = config.Op{Kind: config.OpKind(op.Kind), Name: op.Name, Value: op.Value}
	}
	alter := map[ResourceType]func(map[string]string, []config.Op, config.Layers) (map[string]string, error){
		ResourceTopic: config.AlterTopic, ResourceBroker: config.AlterBroker, ResourceGroup: config.AlterGroup,
	}[kind]
	want, err := alter(have, ops, layers)
	if err != nil {
		return nil, configError(kind, err)
	}
	return want, nil
}

// configLayers returns the broker configs of this node, which supply the defaults for unset configs.
func (r *round) configLayers() config.Layers {
	return config.Layers{Broker: r.b.BrokerConfigs(r.c.cfg.NodeID), Cluster: r.b.BrokerConfigs(-1), Static: r.c.cfg.StaticConfigs}
}

// configError gives an error of package config the kind that Kafka answers with. For a broker, a
// bad value is a bad request; for a topic or a group it is a bad config.
func configError(kind ResourceType, err error) *Error {
	if errors.Is(err, config.ErrNullValue) || errors.Is(err, config.ErrReadOnly) || kind == ResourceBroker && errors.Is(err, config.ErrInvalidValue) {
		return refuse(ErrInvalidRequest, "%v", err)
	}
	return refuse(ErrInvalidConfig, "%v", err)
}
