package broker

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// This file writes the changes that requests make to the audit log. Each API declares its events in api.audit.

const (
	// loggedNames bounds the client-supplied names in one log line, and the changes of one request that changeLog.Info
	// writes to the node's log.
	loggedNames = 10
	// maxLoggedValue bounds the bytes of a config's value.
	maxLoggedValue = 1000
)

// AuditDeclarations returns what each API writes to the audit log, by the API's name.
func AuditDeclarations() map[string]audit.Declaration {
	all := map[string]audit.Declaration{}
	for a := range served() {
		all[request.APIName(a.key)] = a.audit
	}
	return all
}

// leavesOutcomeOpen reports whether a change that has failed with err may have taken effect all the same. That is so
// after a timeout, a disconnect, or the loss of a leader or coordinator.
func leavesOutcomeOpen(err error) bool {
	switch request.ErrorOf(err) {
	case kerr.RequestTimedOut, kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.NotLeaderForPartition,
		kerr.KafkaStorageError, kerr.UnknownServerError:
		return true
	}
	return false
}

// changeLog logs the changes of one request, with the client's principal and address.
type changeLog struct {
	audit   *auth.Audit
	rc      *request.Context
	changes int // counts the calls of Info
}

// changesOf returns the log for a request's changes.
func (b *Broker) changesOf(rc *request.Context) *changeLog {
	return &changeLog{audit: b.cfg.Audit, rc: rc}
}

// record logs a change whose result is err. It logs a failed change only if that may have taken effect. It logs nothing
// for a forwarded request, because the client's node does. It is safe for concurrent use.
func (l *changeLog) record(err error, e audit.Entry) {
	if l.rc.FromPeer || err != nil && !leavesOutcomeOpen(err) {
		return
	}

	if err != nil {
		e.Error = request.ErrorOf(err).Message // The error's own text may quote a secret from the request.
	}
	if who := l.rc.Who; who != nil {
		e.By = string(who.Principal)
		e.Host = who.Host
	}
	l.audit.Record(e)
}

// result is record for an entry that has only fields.
func (l *changeLog) result(err error, event audit.Event, fields ...any) {
	l.record(err, audit.Entry{Event: event, Fields: fields})
}

// failure is result for a change whose success is logged in another way.
func (l *changeLog) failure(err error, event audit.Event, fields ...any) {
	if err != nil {
		l.result(err, event, fields...)
	}
}

// Info logs a change of users, permissions, quotas, configs or nodes. The node's log gets one line for each of the first
// few changes, and end adds the number of the others, because a request may make 100,000. A separate audit log gets all
// of them.
func (l *changeLog) Info(event audit.Event, args ...any) {
	l.changes++
	l.Also(string(event), args...)
}

// Also logs another line about the last change, if that change was logged.
func (l *changeLog) Also(message string, args ...any) {
	if l.changes <= loggedNames || l.audit.Own() {
		l.audit.Changed(message, append(args, l.by()...)...)
	}
}

// end logs how many changes were not logged individually.
func (l *changeLog) end() {
	if others := l.changes - loggedNames; others > 0 && !l.audit.Own() {
		l.audit.Changed("the same request has made more changes of this kind", append([]any{"others", others}, l.by()...)...)
	}
}

// by returns the log fields for the principal and the address of the client that makes the changes.
func (l *changeLog) by() []any {
	if l.rc.Who == nil {
		return nil // the request was forwarded by another node, or comes from a test
	}
	return []any{"by", l.rc.Who.Principal, "host", l.rc.Who.Host}
}

// changedTopics logs a client's change of topics. The node's log gets one line with the first few names, and a separate
// audit log one line for each topic. Without that log, further deleted topics get their lines in the node's.
func (b *Broker) changedTopics(rc *request.Context, event audit.Event, names []string) {
	if len(names) == 0 {
		return
	}

	named := min(len(names), loggedNames)
	args := []any{"topics", strings.Join(names[:named], ", ")}
	if len(names) > named {
		args = append(args, "and_others", len(names)-named)
	}
	if rc.Who != nil {
		args = append(args, "by", rc.Who.Principal)
	}
	b.env.Logger.Info(string(event), append(args, "host", rc.Host())...)

	switch {
	case b.cfg.Audit.Own():
		b.changesOf(rc).topics(event, names)
	case event == audit.TopicsDeleted:
		b.changesOf(rc).topics(event, names[named:])
	}
}

// topics logs one line for each topic.
func (l *changeLog) topics(event audit.Event, names []string) {
	for _, name := range names {
		l.result(nil, event, "topics", name)
	}
}

// configChange is an alteration, with the configs that are set on its resource before and after it.
type configChange struct {
	alteration
	before, after map[string]string
	// outdated says that before comes from metadata which lacks recent changes.
	outdated bool
}

// changedNames returns the configs that have changed, or may have, in alphabetical order.
func (c *configChange) changedNames() []string {
	names := map[string]bool{}
	for name, old := range c.before {
		if now, is := c.after[name]; !is || now != old {
			names[name] = true
		}
	}
	for name := range c.after {
		if _, was := c.before[name]; !was {
			names[name] = true
		}
	}
	if c.outdated {
		for _, e := range c.edits {
			names[e.Name] = true
		}
	}

	delete(names, metadata.BalancerHistory) // The controller keeps it when a client replaces all configs.
	return slices.Sorted(maps.Keys(names))
}

// configs logs a change of configs whose result is err.
func (l *changeLog) configs(err error, c configChange) {
	table, resource := config.Topics, "Topic"
	switch c.kind {
	case kmsg.ConfigResourceTypeBroker:
		table, resource = config.Brokers, "Broker"
	case kmsg.ConfigResourceTypeGroupConfig:
		table, resource = config.Groups, "Group"
	}

	for _, name := range c.changedNames() {
		old, was := c.before[name]
		now, is := c.after[name]
		def, known := table.Lookup(name)
		if known && def.Secret {
			old, now = "hidden", "changed"
		}
		args := []any{"resource", resource, "name", c.name, "config", name}
		if was {
			args = append(args, "old", clipped(old))
		}
		if is {
			args = append(args, "new", clipped(now))
		}

		switch {
		case err != nil:
			l.failure(err, audit.ConfigChanged, args...)
		case known && def.LosesData: // Other changes of the request must not crowd this one out.
			l.audit.Changed(string(audit.ConfigChanged), append(args, l.by()...)...)
		default:
			l.Info(audit.ConfigChanged, args...)
		}
	}
}

// clipped shortens a value for the log.
func clipped(s string) string {
	if len(s) <= maxLoggedValue {
		return s
	}
	return strings.ToValidUTF8(s[:maxLoggedValue], "") + "…"
}
