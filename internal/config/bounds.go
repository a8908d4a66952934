package config

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file handles the configs for which Kafka allows a wider range than Chronik supports. Existing
// files and tools use such values, so they are accepted and clamped to the supported range.

// bounds are an inclusive minimum and maximum.
type bounds struct{ least, most float64 }

// widen makes the clamped configs accept all numbers that Kafka accepts.
func widen(t *Table) *Table {
	for _, k := range kafkaDefs() {
		d, defined := t.index[k.Name]
		if k.kind == t.kind && defined && d.clamped {
			d.supported = &bounds{d.Min, d.Max}
			d.Min, d.Max = k.Min, k.Max
		}
	}
	return t
}

// InForce returns the effective value if the config is set to value. The two differ only for a valid
// number outside the supported range.
func (d *Def) InForce(value string) string {
	if d.supported == nil {
		return value
	}
	f, _ := strconv.ParseFloat(strings.TrimSpace(value), 64)
	switch {
	case f >= d.supported.least && f <= d.supported.most, d.Validate(value) != nil:
		return value
	case f > d.supported.most, d.Name == CleanerRate: // a negative rate sets no limit
		return number(d.supported.most)
	}
	return number(d.supported.least)
}

// InForce returns a copy of set with the effective values.
func (t *Table) InForce(set map[string]string) map[string]string {
	out := maps.Clone(set)
	for name, value := range set {
		if d, ok := t.index[name]; ok {
			out[name] = d.InForce(value)
		}
	}
	return out
}

// shortSession is the connections.max.reauth.ms below which clients may fail to re-authenticate in
// time. kafkajs starts ten seconds before the session expires.
const shortSession = 30_000

// Caveat returns a warning if a valid value does not have the effect that its user expects,
// otherwise "".
func (t *Table) Caveat(name, value string) string {
	d, ok := t.index[name]
	if !ok {
		return ""
	}
	value = strings.TrimSpace(value)
	n, _ := strconv.ParseInt(value, 10, 64)
	switch used := d.InForce(value); {
	case used != value && (name == "max.message.bytes" || name == "message.max.bytes"):
		return fmt.Sprintf("%s=%d counts as %s: a batch of more than %s is refused", name, n, used, FormatBytes(MaxBatchBytes))
	case used != value && name == CleanerRate:
		return fmt.Sprintf("%s=%.32s sets no limit", name, value)
	case used != value:
		return fmt.Sprintf("%s=%d counts as %s, the nearest value that Chronik supports", name, n, used)
	case name == RemoteReplication && isTrue(value):
		return remoteReplicationCaveat
	case name == MaxReauthenticated && n > 0 && n < shortSession:
		return fmt.Sprintf("%s=%d is in force, but some clients need at least %d to re-authenticate in time", name, n, shortSession)
	case d.lenient() && !d.Inert && n < 0:
		return fmt.Sprintf("%s=%d is not used, because it is negative", name, n)
	}
	return ""
}

// foreverIdle is --idle-timeout for connections that are never closed for being idle.
const foreverIdle = 876000 * time.Hour

// asFlagValue returns the value of the flag that one of Kafka's configs stands for, and the Caveat
// about it.
func asFlagValue(name, value string) (used, caveat string) {
	used, caveat = Brokers.index[name].InForce(value), Brokers.Caveat(name, value)
	if name != "connections.max.idle.ms" {
		return used, caveat
	}
	if ms, _ := strconv.ParseInt(value, 10, 64); strings.HasPrefix(value, "-") || Milliseconds(ms) == math.MaxInt64 {
		return foreverIdle.String(), ""
	}
	return used + "ms", caveat
}

// yieldKafkaLimits discards the limits that were set through Kafka's configs if the machine's
// resources suffice only without them. Kafka reserves nothing for these limits, so its files often set
// them high. Fit then reduces them like the defaults.
func yieldKafkaLimits(n *Node, m Machine) {
	const requests, connections = "max-request-bytes", "max-connections"
	for _, flags := range [][]string{nil, {requests}, {connections}, {requests, connections}} {
		if slices.ContainsFunc(flags, func(flag string) bool { return n.origins[flag] != KafkaName(flag) }) {
			continue
		}
		trial := *n
		trial.given, trial.problems = maps.Clone(n.given), nil
		for _, flag := range flags {
			delete(trial.given, flag)
		}
		trial.fit(m)
		if len(trial.problems) > 0 {
			continue
		}
		for _, flag := range flags {
			s := settingNamed(flag)
			n.note("%s=%s counts as %s, to fit into the node's memory and file descriptors", KafkaName(flag), s.get(n), s.get(&trial))
		}
		n.given = trial.given
		return
	}
}
