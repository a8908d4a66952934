package clusterfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// Options are the flags that change a plan.
type Options struct {
	// Prune removes what the file lacks.
	Prune bool
	// Scope limits Prune.
	Scope Scope
	// All says that the file describes the whole cluster. Without All or a Scope, Prune fails rather than remove
	// something that the file does not list, because that may be another team's.
	All bool
	// AllowDataLoss lets Prune also remove a group's delivery delay, key ordering and dead-letter configs.
	AllowDataLoss bool
	// PoliciesLast sets new policies after the topics, so that an export with older topics can rebuild a cluster.
	PoliciesLast bool
}

// Diff returns the plan that makes a cluster match a file. Only with Prune does it remove anything, and never a topic.
// The error names the lines that can't be applied.
func Diff(f *File, s *State, opts Options) (*Plan, error) {
	d := differ{Options: opts, file: f, state: s, next: s.defaults}
	d.Notes = slices.Clone(f.notes)
	d.diffUsers()
	d.diffACLs()
	d.diffPolicies()
	d.diffCluster()
	d.diffTopics()
	d.rehearse()
	d.diffGroups()
	d.diffQuotas()
	d.dropListedUsers()
	if len(d.spared) > 0 {
		d.note("not in the file, and removed only with --prune: %s", dataloss.Some(d.spared))
	}
	if len(d.unowned) > 0 {
		d.errs = append(d.errs, fmt.Errorf("--prune would remove what may belong to other teams: %s\n"+
			"Give your names with --prune-prefix, or --prune-all if the files describe the whole cluster",
			dataloss.Some(d.unowned)))
	}
	slices.SortStableFunc(d.steps, func(a, b step) int { return cmp.Compare(a.phase, b.phase) })

	// An item of a file stands for an ACL for each of its operations, which all have the same mistake.
	errs := slices.CompactFunc(d.errs, func(a, b error) bool { return a.Error() == b.Error() })
	return &d.Plan, errors.Join(errs...)
}

type differ struct {
	Plan
	Options
	file  *File
	state *State
	// next has the topics' defaults after the plan, once diffCluster has run.
	next config.Layers
	// policies has the topic policies under which the topics change, and introduced those that are set afterwards. Both
	// are complete once diffPolicies has run.
	policies, introduced *policy.Set
	// effects has what the steps do to the topics, for rehearse.
	effects []effect
	spared  []string
	unowned []string // see Options.All
	errs    []error
}

func (d *differ) note(format string, args ...any) {
	d.Notes = append(d.Notes, fmt.Sprintf(format, args...))
}

func (d *differ) fail(at location, format string, args ...any) {
	d.errs = append(d.errs, at.errorf(format, args...))
}

func (d *differ) add(s step) {
	if len(s.changes) > 0 {
		d.steps = append(d.steps, s)
	}
}

// prunes reports whether something that the file lacks is removed, and otherwise notes it.
func (d *differ) prunes(what string) bool {
	if !d.Prune {
		d.spared = append(d.spared, what)
	}
	return d.Prune
}

// prunesUnlisted is prunes for a user, an ACL, a policy, a group or a quota of which the file says nothing.
func (d *differ) prunesUnlisted(what string) bool {
	if d.Prune && !d.All && len(d.Scope) == 0 {
		d.unowned = append(d.unowned, what)
	}
	return d.prunes(what)
}

// managedElsewhere reports whether a config is managed by partition reassignments or by the schema registry.
func managedElsewhere(name string) bool {
	return strings.Contains(name, ".throttled.") || name == config.RegistryMark
}

// protecting are the configs whose removal could leave the cluster unsecured, or lock its administrators out.
var protecting = append(config.AuthorizationConfigs(), config.SASLMechanisms)

// after returns the configs that a resource will have.
func (d *differ) after(have map[string]string, want configured) map[string]string {
	next := map[string]string{}
	for name, value := range have {
		if !d.Prune || !d.Scope.covers(want.name) || !prunable(name) || d.keepsDeadLetters(name, value) {
			next[name] = value
		}
	}
	maps.Copy(next, want.configs)
	return next
}

func prunable(name string) bool { return !managedElsewhere(name) && !slices.Contains(protecting, name) }

// owner is a kind of resource that has configs.
type owner struct {
	kind     string
	resource kmsg.ConfigResourceType
	table    *config.Table
}

var (
	clusterOwner = owner{"cluster", kmsg.ConfigResourceTypeBroker, config.Brokers}
	topicOwner   = owner{"topic", kmsg.ConfigResourceTypeTopic, config.Topics}
	groupOwner   = owner{"group", kmsg.ConfigResourceTypeGroupConfig, config.Groups}
)

// typed returns a value as users type it.
func (o owner) typed(name, value string) string { return change.TypedValue(o.table, name, value) }

// same reports whether two values of a config differ only in their spelling.
func (o owner) same(name, a, b string) bool {
	def, ok := o.table.Lookup(name)
	switch {
	case !ok || def.Type == config.String:
		return strings.TrimSpace(a) == strings.TrimSpace(b)
	case def.Type == config.List:
		return slices.Equal(config.SplitList(a), config.SplitList(b))
	case def.Type == config.Boolean:
		return isTrue(a) == isTrue(b)
	}
	return number(a).Cmp(number(b)) == 0
}

// number reads a whole or decimal number exactly. Other text counts as 0.
func number(text string) *big.Rat {
	if n, ok := new(big.Rat).SetString(strings.TrimSpace(text)); ok {
		return n
	}
	return new(big.Rat)
}

func isTrue(text string) bool { return strings.EqualFold(strings.TrimSpace(text), "true") }

// alter adds the step that changes the configs of a resource.
func (d *differ) alter(when phase, o owner, want configured, have map[string]string, losses dataloss.Losses) {
	var changes []Change
	alter := change.AlterConfigs{Kind: o.resource, Names: []string{want.name}}
	for _, name := range keysOf(have, want.configs) {
		from, had := have[name]
		to, wanted := want.configs[name]
		c := Change{Action: modify, Kind: o.kind, Name: want.name}
		edit := change.Edit{Op: kadm.SetConfig, Name: name, Value: to}
		switch {
		case wanted && !had:
			c.Detail = fmt.Sprintf("%s (default) -> %s", name, o.typed(name, to))
		case wanted && !o.same(name, from, to):
			c.Detail = fmt.Sprintf("%s %s -> %s", name, o.typed(name, from), o.typed(name, to))
		case !wanted && d.Prune && d.Scope.covers(want.name) && d.keepsDeadLetters(name, from):
			d.note("%s keeps %s: without it, failed jobs can't be written to it; --%s prunes it", c.subject(), name, LosesData)
			continue
		case !wanted && prunable(name) && d.Scope.covers(want.name) && d.prunes(name+" of "+c.subject()):
			c.Detail = fmt.Sprintf("%s %s -> (default)", name, o.typed(name, from))
			edit = change.Edit{Op: kadm.DeleteConfig, Name: name}
		default:
			continue
		}
		switch loss, loses := losses[name]; {
		case !loses:
		case !wanted && slices.Contains(keptByPrune, name) && !d.AllowDataLoss:
			d.note("%s keeps %s: without it, %s; --%s prunes it", c.subject(), name, loss.Why, LosesData)
			continue
		default:
			c.Needs = LosesData
			c.Why = loss.Why
			c.loss = loss
		}
		changes = append(changes, c)
		alter.Edits = append(alter.Edits, edit)
	}
	d.add(step{when, want.at, changes, making(alter)})
}

// keysOf returns the keys that either map has, in order.
func keysOf[A, B any](a map[string]A, b map[string]B) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (d *differ) diffCluster() {
	if d.file.has(clusterSection) {
		d.next.Cluster = d.after(d.state.cluster, d.file.cluster)
		losses := d.lossesByDefaults()
		d.addLossesOfOtherBrokers(losses)
		d.alter(defaults, clusterOwner, d.file.cluster, d.state.cluster, losses)
		d.effects = append(d.effects, effect{phase: defaults, at: d.file.cluster.at})
	}
}

func (d *differ) diffGroups() {
	wanted := map[string]configured{}
	for _, g := range d.file.groups {
		wanted[g.name] = g
	}
	for _, name := range keysOf(wanted, d.state.groups) {
		g, listed := wanted[name]
		if !listed {
			g = configured{at: d.file.sections[groupsSection], name: name}
		}
		if !listed && d.Prune && len(d.after(d.state.groups[name], g)) < len(d.state.groups[name]) {
			d.prunesUnlisted("group " + name)
		}
		if d.state.groups[name] == nil {
			d.fail(g.at, "comparing the group %s needs describe-configs on it", name)
		}
		d.configureGroup(g, d.state.groups[name])
	}
}

func (d *differ) configureGroup(g configured, have map[string]string) {
	next := d.after(have, g)
	deadLetterTopic, remains := next[config.DeadLetterTopic]
	if !remains && !d.AllowDataLoss {
		deadLetterTopic = have[config.DeadLetterTopic] // See keptByPrune.
	}
	d.checkDeadLetterTopic(g, deadLetterTopic)

	losses := dataloss.Group(have, next)
	if len(dataloss.KeptLonger(next, have)) > 0 {
		// The config that retains unfinished jobs is changed in an earlier phase, because the same file may lower the
		// topic retention that has kept these jobs so far.
		var keep, kept map[string]string
		keep, g.configs = split(g.configs, config.ShareKeep)
		kept, have = split(have, config.ShareKeep)
		d.alter(holding, groupOwner, configured{g.at, g.name, keep}, kept, losses)
	}
	d.alter(limiting, groupOwner, g, have, losses)
}

// split separates one config from the rest.
func split(configs map[string]string, name string) (one, rest map[string]string) {
	if value, ok := configs[name]; ok {
		one = map[string]string{name: value}
	}
	rest = maps.Clone(configs)
	delete(rest, name)
	return one, rest
}
