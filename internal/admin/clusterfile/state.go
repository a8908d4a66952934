package clusterfile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// Cluster is the cluster that a file is compared with. Its Timeout bounds each step, not their sum.
type Cluster struct {
	*client.Cluster
	// User is the name by which the cluster knows this client, as far as the client can tell.
	User string
	// Progress is called after each step of Validate and Execute, which need it. units says what the numbers count.
	Progress func(done, total int, units string)

	// throttledUntil is the end of the pause that a quota has imposed on this client.
	throttledUntil time.Time
	// warnings are those of the step that is being validated.
	warnings []string
}

// State is the part of a cluster that files describe. Configs are those set at run time.
type State struct {
	cluster map[string]string
	topics  map[string]topicState
	// hidden counts the topics whose configs the user may not see. It is set only if the cluster section was read.
	hidden int
	// hiddenGroups counts the groups whose configs the user may not see.
	hiddenGroups int
	// defaults has the broker configs from which topics inherit, as one node sees them.
	defaults config.Layers
	groups   map[string]map[string]string
	users    map[string]client.PasswordMatch
	self     string
	// selfGroups are the groups in this client's token. They are empty unless groups are enabled.
	selfGroups  []auth.Principal
	super       map[auth.Principal]bool
	superHidden bool // A node shows a placeholder in place of its super users.
	acls        []auth.ACL
	aclsOff     bool
	dormantACLs bool // The cluster stores ACLs that it does not list, because they are off.
	quotas      []client.Quota
	policies    *policy.Set
	// backups has the ages of the scheduled backups.
	backups []time.Duration
	// knowsDefaults says that defaults is complete.
	knowsDefaults bool

	deadLetters deadLetterState
}

type topicState struct {
	partitions int
	replicas   int               // It is 0 if the partitions differ.
	configs    map[string]string // It is nil if the user may not see them.
	// own marks the server's topics, which it creates by itself.
	own bool
}

// Read asks for the sections that a file has, so that it needs no permission for the others.
func (c *Cluster) Read(ctx context.Context, f *File) (*State, error) {
	s := &State{self: c.User}
	for _, part := range []struct {
		what   string
		needed bool
		read   func(context.Context, *File, *State) error
	}{
		{"topics", f.has(topicsSection) || f.has(clusterSection), c.readTopics},
		{"topic policies", f.has(policiesSection) || f.has(topicsSection), c.readPolicies},
		{"the cluster's configs", f.has(clusterSection), c.readCluster},
		{"groups' configs", f.has(groupsSection), c.readGroups},
		{"dead-letter topics", f.has(groupsSection), c.readDeadLetterTopics},
		{"your own identity", f.has(usersSection) || f.has(aclsSection), c.readSelf},
		{"users", f.has(usersSection), c.readUsers},
		{"super users", f.has(usersSection) || f.has(aclsSection), c.readSuperUsers},
		{"ACLs", f.has(aclsSection), c.readACLs},
		{"quotas", f.has(quotasSection), c.readQuotas},
	} {
		if !part.needed {
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, c.Timeout)
		err := part.read(bounded, f, s)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", part.what, err)
		}
	}
	return s, c.comparePasswords(ctx, f, s)
}

// readSelf replaces the client's guess of its own name, if the cluster can tell it.
func (c *Cluster) readSelf(ctx context.Context, _ *File, s *State) error {
	caller, err := c.WhoAmI(ctx)
	if errors.Is(err, client.ErrNoWhoAmI) {
		return nil
	}
	if err != nil {
		return err
	}
	s.self = caller.Principal.Name()
	s.dormantACLs = caller.DormantACLs
	if caller.GroupsEnabled {
		s.selfGroups = auth.GroupsOf(caller.Groups...)
	}
	return nil
}

func (c *Cluster) readTopics(ctx context.Context, _ *File, s *State) error {
	topics, err := c.Topics(ctx, true)
	if err != nil {
		return err
	}
	replicas, err := c.replicas(ctx, topics)
	if err != nil {
		return err
	}
	s.defaults = config.Layers{Broker: map[string]string{}, Cluster: map[string]string{}, Static: map[string]string{}}
	configs := map[string]map[string]string{}
	err = c.DescribeEach(ctx, kmsg.ConfigResourceTypeTopic, slices.Sorted(maps.Keys(replicas)), func(name string, all client.Described) {
		configs[name] = withoutInternal(config.Topics, all.From(kmsg.ConfigSourceDynamicTopicConfig))
		all.AddDefaults(s.defaults)
		s.knowsDefaults = true
	})
	if err == nil && !s.knowsDefaults {
		err = c.readDefaults(ctx, s)
	}

	s.topics = map[string]topicState{}
	for _, t := range topics {
		own := t.Internal || configs[t.Name][config.RegistryMark] == "true"
		s.topics[t.Name] = topicState{t.Partitions, replicas[t.Name], configs[t.Name], own}
	}
	return err
}

// readDefaults asks the brokers for the defaults of topics, if the user may. That is for a user who sees no topic.
func (c *Cluster) readDefaults(ctx context.Context, s *State) error {
	if c.Lacks(ctx, client.OnCluster(auth.DescribeConfigs)) {
		return nil // The cluster decides alone then.
	}

	return c.DescribeEachBroker(ctx, func(_ string, all client.Described) {
		all.AddDefaults(config.Layers{Static: s.defaults.Static, Cluster: s.defaults.Cluster})
		s.knowsDefaults = true
	})
}

// replicas returns each topic's replication factor after its reassignments finish. The metadata overcounts
// during a reassignment and shows one replica in single-endpoint mode, so it is only a fallback for users
// who may not list reassignments.
func (c *Cluster) replicas(ctx context.Context, topics []client.Topic) (map[string]int, error) {
	var set kadm.TopicsSet
	for _, t := range topics {
		for p := range int32(t.Partitions) {
			set.Add(t.Name, p)
		}
	}
	targets, err := c.Targets(ctx, set)
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil, err
	}
	counts := map[string]int{}
	for partition, nodes := range targets {
		if count, seen := counts[partition.Topic]; !seen {
			counts[partition.Topic] = len(nodes)
		} else if count != len(nodes) {
			counts[partition.Topic] = 0
		}
	}
	for _, t := range topics {
		if _, listed := counts[t.Name]; !listed {
			counts[t.Name] = t.Replication
		}
	}
	return counts, nil
}

func (c *Cluster) readCluster(ctx context.Context, _ *File, s *State) error {
	names, err := c.ConfigResources(ctx, kmsg.ConfigResourceTypeTopic)
	if err != nil {
		return err
	}
	for _, name := range names {
		if s.topics[name].configs == nil {
			s.hidden++
		}
	}
	s.backups = c.ScheduledBackups(ctx)

	// The topics show only some of the nodes' settings, and the user may see no topic at all.
	err = c.DescribeEachBroker(ctx, func(_ string, all client.Described) { all.AddDefaults(config.Layers{Static: s.defaults.Static}) })
	if err != nil {
		return err
	}
	return c.DescribeEach(ctx, kmsg.ConfigResourceTypeBroker, []string{""}, func(_ string, all client.Described) {
		s.cluster = all.From(kmsg.ConfigSourceDynamicDefaultBrokerConfig)
		s.defaults.Cluster = s.cluster
	})
}

func (c *Cluster) readGroups(ctx context.Context, f *File, s *State) error {
	names, err := c.ConfigResources(ctx, kmsg.ConfigResourceTypeGroupConfig)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		c.Note("only the file's groups are compared: listing the others needs describe-configs on the cluster")
	} else if err != nil {
		return err
	}
	for _, g := range f.groups {
		names = append(names, g.name)
	}
	slices.Sort(names)
	names = slices.Compact(names)

	s.groups = map[string]map[string]string{}
	err = c.DescribeEach(ctx, kmsg.ConfigResourceTypeGroupConfig, names, func(name string, all client.Described) {
		s.groups[name] = withoutInternal(config.Groups, all.From(kmsg.ConfigSource(config.SourceGroup)))
	})
	s.hiddenGroups = len(names) - len(s.groups)
	return err
}

// withoutInternal removes the internal configs from set, and returns set. A file can't have them, so they must be neither
// exported nor pruned.
func withoutInternal(table *config.Table, set map[string]string) map[string]string {
	maps.DeleteFunc(set, func(name, _ string) bool {
		def, known := table.Lookup(name)
		return known && def.Internal
	})
	return set
}

func (c *Cluster) readUsers(ctx context.Context, _ *File, s *State) error {
	users, err := c.Users(ctx)
	if err != nil {
		return err
	}
	s.users = map[string]client.PasswordMatch{}
	for _, u := range users {
		s.users[u.User] = client.PasswordUnknown
	}
	return nil
}

func (c *Cluster) readSuperUsers(ctx context.Context, _ *File, s *State) error {
	s.super = map[auth.Principal]bool{}
	err := c.DescribeEachBroker(ctx, func(_ string, all client.Described) { s.addSuperUsers(all) })
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil // This user is not a super user, so the cluster would not let it delete a super user.
	}
	return err
}

func (s *State) addSuperUsers(all client.Described) {
	for _, c := range all {
		for _, synonym := range c.ConfigSynonyms {
			if synonym.Name == config.SuperUsers && synonym.Value != nil {
				maps.Copy(s.super, auth.ParseSuperUsers(*synonym.Value))
				s.superHidden = s.superHidden || config.HasPlaceholder(*synonym.Value)
			}
		}
	}
}

func (c *Cluster) comparePasswords(ctx context.Context, f *File, s *State) (err error) {
	for _, u := range f.users {
		if _, exists := s.users[u.name]; !exists || u.password == "" {
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, c.Timeout)
		s.users[u.name], err = c.ComparePassword(bounded, u.name, u.password)
		cancel()
		if err != nil {
			return u.at.errorf("comparing the password of %s: %w", u.name, err)
		}
	}
	return nil
}

func (c *Cluster) readACLs(ctx context.Context, _ *File, s *State) (err error) {
	s.acls, err = c.StoredACLs(ctx, "")
	s.aclsOff = errors.Is(err, client.ErrACLsOff)
	if s.aclsOff {
		return nil
	}
	return err
}

func (c *Cluster) readQuotas(ctx context.Context, _ *File, s *State) (err error) {
	s.quotas, err = c.Quotas(ctx, nil)
	return err
}
