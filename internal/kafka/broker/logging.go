package broker

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

const (
	// loggedNames bounds the client-supplied names in one log line, and the changes of one request that changeLog
	// writes to the node's log.
	loggedNames = 10
	// maxLoggedValue bounds the bytes of a config's value.
	maxLoggedValue = 1000
)

// refusedTransactionalID logs why a transactional producer got no producer id, unless the error is
// retriable. Authorization failures go to the audit log instead.
func (b *Broker) refusedTransactionalID(rc *request.Context, id string, err error) {
	if k := request.ErrorOf(err); k.Retriable || k == kerr.TransactionalIDAuthorizationFailed {
		return
	}
	b.env.WarnRateLimited("a transactional id is refused", "id", request.ShortName(id), "client", request.ShortName(rc.Client()), "host", rc.Host(), "error", err)
}

// changedTopics logs a client's change of topics, in one line.
func (b *Broker) changedTopics(rc *request.Context, what string, names []string) {
	if len(names) == 0 {
		return
	}
	args := []any{"topics", strings.Join(names[:min(len(names), loggedNames)], ", ")}
	if len(names) > loggedNames {
		args = append(args, "and_others", len(names)-loggedNames)
	}
	if rc.Who != nil {
		args = append(args, "by", rc.Who.Principal)
	}
	b.env.Logger.Info(what, append(args, "host", rc.Host())...)
}

// changeLog logs the changes that a request has made to users, permissions, quotas, configs or
// nodes, with the client's principal and address. The node's log gets one line for each of the
// first few changes, and one line with the number of the others, because a request may make
// 100,000. A separate audit log gets all of them.
type changeLog struct {
	audit   *auth.Audit
	rc      *request.Context
	changes int
}

func (l *changeLog) Info(message string, args ...any) {
	l.changes++
	l.Also(message, args...)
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

// configs logs how the configs of a resource have changed: before and after are those that are set
// on it.
func (l *changeLog) configs(a alteration, before, after map[string]string) {
	table, resource := config.Topics, "Topic"
	switch a.kind {
	case kmsg.ConfigResourceTypeBroker:
		table, resource = config.Brokers, "Broker"
	case kmsg.ConfigResourceTypeGroupConfig:
		table, resource = config.Groups, "Group"
	}
	names := maps.Clone(before)
	if names == nil {
		names = map[string]string{}
	}
	maps.Copy(names, after)
	delete(names, metadata.BalancerHistory) // The controller keeps it when a client replaces all configs.
	for _, name := range slices.Sorted(maps.Keys(names)) {
		old, was := before[name]
		now, is := after[name]
		if was == is && old == now {
			continue
		}
		if d, ok := table.Lookup(name); ok && d.Secret {
			old, now = "hidden", "changed"
		}
		args := []any{"resource", resource, "name", a.name, "config", name}
		if was {
			args = append(args, "old", clipped(old))
		}
		if is {
			args = append(args, "new", clipped(now))
		}
		l.Info("a config was changed", args...)
	}
}

// clipped shortens a value for the log.
func clipped(s string) string {
	if len(s) <= maxLoggedValue {
		return s
	}
	return strings.ToValidUTF8(s[:maxLoggedValue], "") + "…"
}
