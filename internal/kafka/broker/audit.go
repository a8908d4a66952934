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

// changeLog logs one request and its changes, with the client's principal and address. A handler calls announce before it
// acts, then logs the results, and calls end. Only Info logs for a forwarded request, because the client's node does the
// rest. A changeLog is not safe for concurrent use.
type changeLog struct {
	audit *auth.Audit
	rc    *request.Context
	// subject has the fields that the announcement and the failures share, such as the group.
	subject []any
	// routine says that applications send this request all day, so that its announcement may be merged.
	routine bool
	// skip says that a commit skips records, so that it is never merged.
	skip bool

	// dryRun says that the request changes nothing. Only a policy's refusals are logged then, because Chronik's tools
	// send no change whose dry run has failed.
	dryRun bool

	announced bool
	failures  []audit.Entry  // each names a failed item
	unnamed   map[string]int // counts the other failed items by their error
	unchanged [][]any        // for each resource, the fields with the configs that have kept their values
	changes   int            // counts the calls of Info
}

// changesOf returns the log for a request. subject has the fields that say what the whole request is about.
func (b *Broker) changesOf(rc *request.Context, subject ...any) *changeLog {
	return &changeLog{audit: b.cfg.Audit, rc: rc, subject: subject}
}

// announce makes it durable who has sent the request. Call it after the authorization.
func (l *changeLog) announce() { l.announceEntries(l.about(audit.Requested)) }

// announceList is announce for a request with several items, which it lists in the field key. Without items it does
// nothing. The node's log gets only the first few.
func (l *changeLog) announceList(key string, items []string) {
	var others []any
	if len(items) > loggedNames && !l.audit.Own() {
		others = []any{"and_others", len(items) - loggedNames}
		items = items[:loggedNames]
	}

	var entries []audit.Entry
	for _, list := range audit.Lists(items) {
		entries = append(entries, l.about(audit.Requested, append([]any{key, list}, others...)...))
	}
	l.announceEntries(entries...)
}

func (l *changeLog) announceEntries(entries ...audit.Entry) {
	if len(entries) > 0 && !l.rc.FromPeer {
		l.announced = true
		l.audit.Announce(entries...)
	}
}

// namesOf returns the name of each item, for announceList.
func namesOf[T any](items []T, name func(T) string) []string {
	names := make([]string, len(items))
	for i, item := range items {
		names[i] = name(item)
	}
	return names
}

// about returns an entry about the request as a whole.
func (l *changeLog) about(event audit.Event, fields ...any) audit.Entry {
	fields = slices.Concat([]any{"api", request.APIName(l.rc.Key)}, l.subject, fields)
	return l.signed(audit.Entry{Event: event, Fields: fields, Routine: l.routine})
}

func (l *changeLog) signed(e audit.Entry) audit.Entry {
	if who := l.rc.Who; who != nil {
		e.By = string(who.Principal)
		e.Host = who.Host
	}
	return e
}

// record logs a change if err is nil, and otherwise notes the failure with the entry's fields and offsets.
func (l *changeLog) record(err error, e audit.Entry) {
	switch {
	case err != nil:
		l.failedWith(request.ErrorOf(err).Message, err, e) // The error's own text may quote a secret from the request.
	case !l.rc.FromPeer:
		l.audit.Record(l.signed(e))
	}
}

// result is record for an entry that has only fields.
func (l *changeLog) result(err error, event audit.Event, fields ...any) {
	l.record(err, audit.Entry{Event: event, Fields: fields})
}

// failure notes that an item of the request has failed, unless err is nil. The fields name the item.
func (l *changeLog) failure(err error, fields ...any) {
	if err != nil {
		l.result(err, audit.Failed, fields...)
	}
}

// commandFailure is failure for the commands of Chronik's own tools, which have no secrets, and whose errors have no codes.
func (l *changeLog) commandFailure(err error, fields ...any) {
	if err != nil {
		l.failedWith(err.Error(), nil, audit.Entry{Fields: fields})
	}
}

// failedWith notes a failed item, whose field "error" is text. cause may be nil. Only the first few items get entries of
// their own, so that a rejected request can't fill the log. So do all offsets that may have been set nevertheless.
func (l *changeLog) failedWith(text string, cause error, item audit.Entry) {
	code := request.ErrorOf(cause)
	if l.dryRun && code != kerr.PolicyViolation {
		return
	}

	uncertain := len(item.Offsets) > 0 && (coordinatorMayHaveActed(cause) || code == kerr.NotLeaderForPartition)
	if len(l.failures) >= loggedNames && !uncertain {
		if l.unnamed == nil {
			l.unnamed = map[string]int{}
		}
		l.unnamed[text]++
		return
	}

	fields := append(l.withoutSubject(item.Fields), "error", text)
	if code == kerr.PolicyViolation && cause != error(code) {
		fields = append(fields, "reason", cause.Error())
	}

	e := l.about(l.failureEvent(), fields...)
	e.Offsets = item.Offsets
	l.failures = append(l.failures, e)
}

func (l *changeLog) failureEvent() audit.Event {
	if l.dryRun {
		return audit.DryRunRefused
	}
	return audit.Failed
}

// withoutSubject returns the fields that the request's subject lacks.
func (l *changeLog) withoutSubject(fields []any) []any {
	shared := map[any]bool{}
	for field := range slices.Chunk(l.subject, 2) {
		shared[field[0]] = true
	}

	var rest []any
	for field := range slices.Chunk(fields, 2) {
		if !shared[field[0]] {
			rest = append(rest, field...)
		}
	}
	return rest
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

// end logs the configs that have kept their values, and the failures of an announced request. It also logs how many
// failures and changes were not logged individually.
func (l *changeLog) end() {
	for _, args := range l.unchanged {
		l.Info(audit.ConfigsRepeated, args...)
	}

	if l.announced || l.dryRun && !l.rc.FromPeer {
		for _, e := range l.failures {
			l.audit.Record(e)
		}
		for _, text := range slices.Sorted(maps.Keys(l.unnamed)) {
			l.audit.Record(l.about(l.failureEvent(), "error", text, "and_others", l.unnamed[text]))
		}
	}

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

// resource returns the table of an alteration's configs, and the type of its resource as the audit log has it.
func (a alteration) resource() (*config.Table, string) {
	switch a.kind {
	case kmsg.ConfigResourceTypeBroker:
		return config.Brokers, "Broker"
	case kmsg.ConfigResourceTypeGroupConfig:
		return config.Groups, "Group"
	}
	return config.Topics, "Topic"
}

// logName names an alteration's resource in an announcement.
func (a alteration) logName() string {
	_, resource := a.resource()
	return resource + ":" + a.name
}

// configChange is an alteration, with the configs that this node's metadata has for its resource before and after it.
type configChange struct {
	alteration
	before, after map[string]string
}

// changedNames returns the configs that have changed, or may have, in alphabetical order. A config that the request
// names always counts, because another client may have changed it since this node has read its metadata.
func (c *configChange) changedNames() []string {
	names := map[string]bool{}
	for _, e := range c.edits {
		names[e.Name] = true
	}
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

	delete(names, metadata.BalancerHistory) // The controller keeps it when a client replaces all configs.
	return slices.Sorted(maps.Keys(names))
}

// configs logs a change of configs. Those that keep their values share one entry, which waits for end, so that it can't
// crowd out the others.
func (l *changeLog) configs(c configChange) {
	table, resource := c.resource()
	var repeated []string
	mayLoseData := false // This node may not know yet of another client's value, which the request has replaced.
	for _, name := range c.changedNames() {
		old, was := c.before[name]
		now, is := c.after[name]
		kept := was == is && old == now
		def, known := table.Lookup(name)
		if known && def.Secret {
			old, now = "hidden", "changed"
		}
		args := []any{"resource", resource, "name", clipped(c.name), "config", name}
		if was {
			args = append(args, "old", clipped(old))
		}
		if is {
			args = append(args, "new", clipped(now))
		}

		switch {
		case kept:
			if is {
				name += "=" + clipped(now)
			}
			repeated = append(repeated, name)
			mayLoseData = mayLoseData || known && def.LosesData
		case known && def.LosesData: // Other changes of the request must not crowd this one out.
			l.audit.Changed(string(audit.ConfigChanged), append(args, l.by()...)...)
		default:
			l.Info(audit.ConfigChanged, args...)
		}
	}

	args := []any{"resource", resource, "name", clipped(c.name), "configs", strings.Join(repeated, " ")}
	switch {
	case mayLoseData:
		l.audit.Changed(string(audit.ConfigsRepeated), append(args, l.by()...)...)
	case len(repeated) > 0:
		l.unchanged = append(l.unchanged, args)
	}
}

// clipped shortens a value for the log.
func clipped(s string) string {
	if len(s) <= maxLoggedValue {
		return s
	}
	return strings.ToValidUTF8(s[:maxLoggedValue], "") + "…"
}
