// Package streams implements the state machine of a streams group (KIP-1071), which assigns the tasks
// of a Kafka Streams application. It does no I/O. Like package consumer, it updates a group in memory
// and adds the records to a consumer.Change.
//
//  1. Members send a topology. The tasks are derived from it and the topic metadata (layout.go).
//  2. Each change of members, tasks or settings begins an epoch with a target (assignor.go).
//  3. With their heartbeats, members move to the target (reconcile.go). A task is active at one
//     member at most, and only that member can commit its offsets.
//
// A Kafka Streams process has one state directory, and one member for each thread. So it can't have two copies of a
// task.
//
// The layout is the set of tasks and partition counts from step 1. A target is a target assignment. A warm-up is a copy
// of a task that restores the task's state on its next owner. A topology's shape is a hash that ignores list order,
// topic configs and replication factors. A static member is away while it has left temporarily.
package streams

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// Settings are the configs in force for a group.
type Settings struct {
	SessionTimeout    time.Duration // streams.session.timeout.ms
	HeartbeatInterval time.Duration // streams.heartbeat.interval.ms
	InitialDelay      time.Duration // streams.initial.rebalance.delay.ms
	OffsetInterval    time.Duration // streams.task.offset.interval.ms
	Standbys          int           // streams.num.standby.replicas
	Warmups           int           // streams.num.warmup.replicas
	AcceptableLag     int64         // streams.acceptable.recovery.lag
	Tags              []string      // streams.rack.aware.assignment.tags
	MaxSize           int           // group.streams.max.size
}

// Env has the inputs of a group's decisions.
type Env struct {
	Settings
	Topics   *consumer.Topics
	Now      time.Duration // monotonic
	WallTime int64         // ms since 1970
	// MaxDescribed limits the total size of the topology and member records, in bytes. MaxBytes is the limit to which
	// data from members may raise Group.Bytes.
	MaxDescribed, MaxBytes int
}

// member is a member as it has described itself.
type member struct {
	instance, rack       *string
	clientID, clientHost string
	rebalanceTimeout     int32 // ms
	topologyEpoch        int32
	process              string
	endpoint             *kmsg.Endpoint
	tags                 map[string]string
	warmsUp              bool // the member reports its tasks' changelog offsets, so it can run warm-ups
}

// stored is the part of a group that follows from its records. It changes only through Replay.
type stored struct {
	epoch, targetEpoch int32
	hash               int64 // the hash of the inputs of the epoch's target
	targetTime         int64 // ms since 1970
	topology           Topology
	members            map[string]member
	target             map[string]tasks
	current            map[string]current

	shape     uint64                  // the hash of the topology (func shape)
	subs      map[string]*Subtopology // by id
	readers   map[string]string       // the subtopology of each input topic
	statics   map[string]string       // members by instance id
	holders   map[task][]string       // the members that have or are revoking a task, sorted
	values    map[Key][]byte          // the encoded value of each of the group's records
	bytes     int                     // about how much memory the records take, encoded and decoded
	described int                     // see Env.MaxDescribed
}

// Group is a streams group.
type Group struct {
	id string
	stored

	// These fields are not persisted, so a new coordinator starts without them.
	reports     map[string]report
	reportBytes int
	delayUntil  time.Duration // when the initial rebalance delay ends
	shutdownBy  string        // the member that asked the application to shut down, or ""

	// These fields are caches, which Replay resets.
	layout       *layout
	endpoints    *endpoints
	settled      bool   // the target fits the members, the layout and settings
	settings     string // the values of the settings that the target depends on
	multiProcess bool   // there is more than one process
}

// New returns a group without records.
func New(id string) *Group {
	return &Group{
		id:      id,
		reports: map[string]report{},
		stored: stored{
			members: map[string]member{},
			target:  map[string]tasks{},
			current: map[string]current{},
			statics: map[string]string{},
			holders: map[task][]string{},
			values:  map[Key][]byte{},
		},
	}
}

// Written reports whether the group has records.
func (g *Group) Written() bool { return len(g.values) > 0 }

// Size returns the number of members.
func (g *Group) Size() int { return len(g.members) }

// Has reports whether the group has a member.
func (g *Group) Has(id string) bool { return g.values[Key{kindMember, id}] != nil }

// Epoch returns the epoch of a member.
func (g *Group) Epoch(id string) int32 { return g.current[id].epoch }

// Members returns the ids of the members, sorted.
func (g *Group) Members() []string { return sortedKeys(g.members) }

// Bytes returns about how much memory the group takes.
func (g *Group) Bytes() int {
	n := g.bytes
	if g.endpoints != nil {
		n += g.endpoints.bytes
	}
	return n + g.reportBytes
}

// Planned returns the number of tasks and their copies in the target.
func (g *Group) Planned() (n int) {
	for _, target := range g.target {
		n += len(target)
	}
	return n
}

// Shrink releases the memory that maps keep for deleted entries.
func (g *Group) Shrink() {
	g.members = consumer.Shrunk(g.members)
	g.target = consumer.Shrunk(g.target)
	g.current = consumer.Shrunk(g.current)
	g.statics = consumer.Shrunk(g.statics)
	g.holders = consumer.Shrunk(g.holders)
	g.values = consumer.Shrunk(g.values)
	g.reports = consumer.Shrunk(g.reports)
}

// Reads reports whether the group has members, and a topic is one of their inputs.
func (g *Group) Reads(topic string) bool {
	_, ok := g.readers[topic]
	return ok && len(g.members) > 0
}

// EmptySince returns when the last member left, in ms since 1970, or 0 if the group has members.
func (g *Group) EmptySince() int64 {
	if len(g.members) > 0 {
		return 0
	}
	return g.targetTime
}

// Remove removes a member. Settle must follow.
func (g *Group) Remove(ch *consumer.Change, id string) {
	for _, kind := range []int16{kindCurrent, kindTarget, kindMember} {
		g.put(ch, kind, id, nil)
	}
}

// Settle begins a new epoch if the target's inputs have changed, or a warm-up has ended. It
// computes the target if assigns is set, which says that a heartbeat has passed Begin.
func (g *Group) Settle(ch *consumer.Change, env *Env, assigns bool) {
	l := g.refresh(env.Topics)
	settings := fmt.Sprint(env.Standbys, env.Warmups, env.AcceptableLag, env.Tags)
	if g.endpoints != nil {
		g.endpoints.recent = false
	}
	if !g.Written() || (g.settled && g.settings == settings) {
		return
	}

	// The hash covers the target's inputs. It is a sum, so the order of the members does not matter. It stays 0 in an
	// empty group, so that nothing changes EmptySince.
	var hash uint64
	outdated := false // a member has no target, or one of its warm-ups has caught up
	processes := map[string]bool{}
	for id, m := range g.members {
		name := *cmp.Or(m.instance, &id)
		hash += hashOf("%q%q%q%q%t", name, m.process, orEmpty(m.rack), m.tags, m.warmsUp)
		outdated = outdated || g.target[id] == nil || g.warmedUp(id, env)
		processes[m.process] = true
	}
	g.multiProcess = len(processes) > 1
	if len(g.members) > 0 {
		hash += hashOf("%v%s", l.tasks, settings)
	}

	if int64(hash) != g.hash || (outdated && g.targetEpoch == g.epoch) {
		g.put(ch, kindGroup, "", encodeGroup(max(g.epoch, firstEpoch)+1, int64(hash)))
	}

	if g.targetEpoch != g.epoch {
		if len(g.members) > 0 && (!assigns || env.Now < g.delayUntil) {
			return
		}
		for _, m := range assign(g, env) {
			g.put(ch, kindTarget, m.id, encodeTarget(m.target))
		}
		g.put(ch, kindTargetEpoch, "", consumer.EncodeEpoch(g.epoch, env.WallTime))
	}

	g.settled = true
	g.settings = settings
}

// firstEpoch is the epoch of members that wait for the group's first target.
const firstEpoch = 1

// hashOf returns the first 64 bits of the SHA-256 of a formatted text.
func hashOf(format string, args ...any) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, format, args...))
	return binary.BigEndian.Uint64(sum[:])
}

// orEmpty returns the value of a nullable string, or "" for null.
func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// sortedSet returns a sorted copy of a list, without duplicates.
func sortedSet[T cmp.Ordered](list []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(list)))
}

// GroupEpoch returns the group epoch.
func (g *Group) GroupEpoch() int32 { return g.epoch }

// Identity returns the identity of a member.
func (g *Group) Identity(id string) consumer.Identity {
	m, exists := g.members[id]
	if !exists {
		return consumer.Identity{}
	}
	return consumer.Identity{ClientID: m.clientID, ClientHost: m.clientHost, Version: string(g.values[Key{kindMember, id}])}
}
