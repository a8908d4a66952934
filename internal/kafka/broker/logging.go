package broker

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

const (
	// complaintInterval is how often one kind of refusal is logged at most. Clients repeat refused
	// requests, and choose how often.
	complaintInterval = 10 * time.Second
	// loggedNames and loggedName bound the number and length of the names from clients in a line.
	loggedNames = 10
	loggedName  = 200
	// maxLoggedValue bounds the bytes of a config's value.
	maxLoggedValue = 1000
)

// complaints logs refusals that clients may not explain to their users.
type complaints struct {
	mu    sync.Mutex
	kinds map[string]*complaint // by message, of which there are a few
}

type complaint struct {
	last time.Time
	left int // not logged since
}

// complain logs a refusal at WARN, unless one of its kind was logged a moment ago.
func (b *Broker) complain(message string, args ...any) {
	now := b.cfg.Clock.Now()
	b.complaints.mu.Lock()
	if b.complaints.kinds == nil {
		b.complaints.kinds = map[string]*complaint{}
	}
	c := b.complaints.kinds[message]
	if c == nil {
		c = &complaint{}
		b.complaints.kinds[message] = c
	}
	if !c.last.IsZero() && now.Sub(c.last) < complaintInterval {
		c.left++
		b.complaints.mu.Unlock()
		return
	}
	left := c.left
	c.last, c.left = now, 0
	b.complaints.mu.Unlock()
	if left > 0 {
		args = append(args, "others_since_the_last_line", left)
	}
	b.log.Warn(message, args...)
}

// refusedTransactionalID logs why a producer with a transactional id does not get one, unless the
// client only has to ask again. Refusals for want of permissions are in the audit log.
func (b *Broker) refusedTransactionalID(rc *RequestContext, id string, err error) {
	if k := errorOf(err); k.Retriable || k == kerr.TransactionalIDAuthorizationFailed {
		return
	}
	b.complain("a transactional id is refused", "id", shortName(id), "client", shortName(clientID(rc)), "host", clientHost(rc), "error", err)
}

// missingForTransaction logs that a transaction writes to a topic or partition that does not exist.
// Many clients only tell their users that the transaction has failed.
func (b *Broker) missingForTransaction(rc *RequestContext, id, topic string, partition int32) {
	b.complain("a transaction writes to a partition that does not exist: create the topic, or correct its name in the client", "topic", shortName(topic), "partition", partition,
		"id", shortName(id), "client", shortName(clientID(rc)), "host", clientHost(rc))
}

// changedTopics logs a client's change of topics, in one line.
func (b *Broker) changedTopics(rc *RequestContext, what string, names []string) {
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
	b.log.Info(what, append(args, "host", clientHost(rc))...)
}

// changeLog logs the changes that a request has made to users, permissions, quotas, configs or
// nodes, with the client's principal and address. The node's log gets one line for each of the
// first few changes, and one line with the number of the others, because a request may make
// 100,000. A separate audit log gets all of them.
type changeLog struct {
	b       *Broker
	rc      *RequestContext
	changes int
}

func (l *changeLog) Info(message string, args ...any) {
	l.changes++
	l.Also(message, args...)
}

// Also logs another line about the last change, if that change has a line.
func (l *changeLog) Also(message string, args ...any) {
	if l.changes <= loggedNames || l.b.cfg.Audit.Own() {
		l.b.cfg.Audit.Changed(message, append(args, l.by()...)...)
	}
}

// end logs how many changes have no line.
func (l *changeLog) end() {
	if others := l.changes - loggedNames; others > 0 && !l.b.cfg.Audit.Own() {
		l.b.cfg.Audit.Changed("the same request has made more changes of this kind", append([]any{"others", others}, l.by()...)...)
	}
}

// by returns the log fields for the principal and the address of the client that makes the changes.
func (l *changeLog) by() []any {
	if l.rc.Who == nil {
		return nil // another node has asked, or a test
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

func shortName(s string) string { return s[:min(len(s), loggedName)] }
