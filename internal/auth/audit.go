package auth

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
)

// Attempt is a client's authentication attempt or request. The audit log has a field for each part, in
// every kind of decision.
type Attempt struct {
	// Principal is the client's identity. If an authentication was refused, it is the identity that the
	// client claimed, as far as that is known.
	Principal Principal
	Host      netip.Addr
	// Operation is the name of an Operation, or Login.
	Operation string
	// Resource is the type of the resource that the client wants to use, and Name its name.
	Resource, Name string
}

// Login is the Operation of a client that has yet to authenticate. The Resource is then OfListener or OfAdmin.
const (
	Login      = "Login"
	OfListener = "Listener"
	OfAdmin    = "Admin" // a path of the admin address
)

// Audit logs denied requests, authentication failures, changes that affect other clients, and at level
// debug also permitted requests.
//
// Clients can't fill a disk with denials, nor crowd other clients' denials out of the log. Each distinct attempt gets
// one line a minute, and each client a fixed number of distinct attempts. Summary lines say how many attempts were left
// out.
type Audit struct {
	log   *slog.Logger
	clock clock.Clock
	own   bool // the log is a dedicated one, and has successful authentications too

	changes *audit.Log // The limits for denials do not apply to it.

	mu      sync.Mutex
	minutes [len(decisions)]auditMinute
}

// decision is the outcome of an attempt. It is an index of decisions.
type decision int

const (
	requestRefused decision = iota
	requestOnTrial
	loginRefused
	requestAllowed
	loginAccepted
)

// decisions has the message of each decision, its level, and how many different attempts are logged
// in a minute. The messages are in docs/permissions.md.
var decisions = [...]struct {
	message string
	level   slog.Level
	each    int // the most different attempts of one client that are logged in a minute
	most    int // the same limit for all clients together
}{
	requestRefused: {"a request was refused", slog.LevelWarn, 50, 2000},
	requestOnTrial: {"a request would be refused if ACLs were enforced", slog.LevelWarn, 500, 2000},
	loginRefused:   {"a login was refused", slog.LevelWarn, 20, 500},
	requestAllowed: {"a request was allowed", slog.LevelDebug, 500, 2000},
	loginAccepted:  {"a client has logged in", slog.LevelDebug, 50, 2000},
}

const (
	auditInterval = time.Minute
	// maxAuditName and maxAuditReason bound the text that a client can write into a line, in bytes.
	maxAuditName   = 256
	maxAuditReason = 512
	// maxSummaries bounds the lines of a minute that say how many lines were omitted.
	maxSummaries = 20
)

// auditMinute holds the decisions of a minute, which begins with the first attempt.
type auditMinute struct {
	clients map[string]*auditClient
	lines   int
	end     clock.Timer
}

// auditClient holds the decisions of a minute about one client: a principal, or an address if the
// client has not authenticated.
type auditClient struct {
	logged            map[auditLine]bool
	repeated, omitted int
}

// auditLine is the key of an attempt that gets a line of its own. why is empty if the reason
// follows from the attempt.
type auditLine struct {
	Attempt
	why string
}

// NewAudit returns an audit log that writes to a logger.
func NewAudit(log *slog.Logger, c clock.Clock) *Audit {
	return &Audit{log: log, clock: c, changes: audit.NewLog(log, nil, c)}
}

// NewOwnAudit returns an audit log that writes to a logger of its own. It has successful
// authentications too. sync makes the logger's lines durable, and may be nil.
func NewOwnAudit(log *slog.Logger, sync func(), c clock.Clock) *Audit {
	return &Audit{log: log, clock: c, own: true, changes: audit.NewLog(log, sync, c)}
}

// Announce logs a request before it is executed. It returns when the entries are as durable as the log can make them.
func (a *Audit) Announce(entries ...audit.Entry) { a.changes.Announce(entries...) }

// Changed logs a change of permissions, quotas, configs or nodes, which affects other clients.
func (a *Audit) Changed(message string, args ...any) { a.log.Info(message, args...) }

// Record logs a client's change of a resource. Repetitions may be merged, as audit.Log describes.
func (a *Audit) Record(e audit.Entry) { a.changes.Write(e) }

// Own says whether the log is a dedicated one. Then it has each change, however many a request
// makes.
func (a *Audit) Own() bool { return a.own }

// LoggedIn logs a successful authentication. how names the mechanism.
func (a *Audit) LoggedIn(what Attempt, how string) {
	what.Operation = Login
	a.decided(loginAccepted, auditLine{Attempt: what}, func() string { return how })
}

func (a *Audit) level(d decision) slog.Level {
	if d == loginAccepted && a.own {
		return slog.LevelInfo
	}
	return decisions[d].level
}

// Refused logs a request that is refused, or that would be denied outside trial mode. reason says which
// rule has decided. It is only called if a line is written.
func (a *Audit) Refused(what Attempt, trial bool, reason func() string) {
	d := requestRefused
	if trial {
		d = requestOnTrial
	}
	a.decided(d, auditLine{Attempt: what}, reason)
}

// LoginRefused logs that a client failed to authenticate.
func (a *Audit) LoginRefused(what Attempt, why string) {
	what.Operation, why = Login, clipTo(why, maxAuditReason)
	a.decided(loginRefused, auditLine{what, why}, func() string { return why })
}

// LogsAllowed says whether Allowed writes anything.
func (a *Audit) LogsAllowed() bool {
	return a.log.Enabled(context.Background(), decisions[requestAllowed].level)
}

// Allowed logs a request that is allowed.
func (a *Audit) Allowed(what Attempt, reason func() string) {
	a.decided(requestAllowed, auditLine{Attempt: what}, reason)
}

func (a *Audit) decided(d decision, line auditLine, reason func() string) {
	if !a.log.Enabled(context.Background(), a.level(d)) {
		return
	}
	line.Principal, line.Name = Principal(clipTo(string(line.Principal), maxAuditName)), clipTo(line.Name, maxAuditName)
	if !a.admit(d, line) {
		return
	}
	a.log.Log(context.Background(), a.level(d), decisions[d].message, "principal", line.Principal, "host", line.Host,
		"operation", line.Operation, "resource", line.Resource, "name", line.Name, "reason", clipTo(reason(), maxAuditReason))
}

// admit says whether a line is to be written, and counts it otherwise.
func (a *Audit) admit(d decision, line auditLine) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := &a.minutes[d]
	if m.clients == nil {
		m.clients = map[string]*auditClient{}
		m.end = a.clock.AfterFunc(auditInterval, func() { a.turn(d) })
	}
	who := string(line.Principal)
	if d == loginRefused { // the client may claim any name
		who = line.Host.String()
	}
	c := m.clients[who]
	if c == nil {
		if m.lines >= decisions[d].most {
			who = "others"
		}
		if c = m.clients[who]; c == nil {
			c = &auditClient{logged: map[auditLine]bool{}}
			m.clients[who] = c
		}
	}
	switch {
	case c.logged[line]:
		c.repeated++
		return false
	case len(c.logged) >= decisions[d].each, m.lines >= decisions[d].most:
		c.omitted++
		return false
	}
	c.logged[line] = true
	m.lines++
	return true
}

// turn ends the current one-minute window for a kind of decision, and logs how many lines were omitted in it.
func (a *Audit) turn(d decision) {
	a.mu.Lock()
	m := a.minutes[d]
	a.minutes[d] = auditMinute{}
	a.mu.Unlock()
	if m.end != nil {
		m.end.Stop()
	}
	lacks := func(c *auditClient) int { return c.repeated + c.omitted }
	short := slices.DeleteFunc(slices.Sorted(maps.Keys(m.clients)), func(who string) bool { return lacks(m.clients[who]) == 0 })
	slices.SortStableFunc(short, func(x, y string) int { return lacks(m.clients[y]) - lacks(m.clients[x]) })
	if len(short) > maxSummaries {
		rest := &auditClient{}
		for _, who := range short[maxSummaries-1:] {
			rest.repeated, rest.omitted = rest.repeated+m.clients[who].repeated, rest.omitted+m.clients[who].omitted
		}
		short = append(short[:maxSummaries-1], "others")
		m.clients["others"] = rest
	}
	for _, who := range short {
		c := m.clients[who]
		a.log.Log(context.Background(), a.level(d), "lines were left out of the log", "message", decisions[d].message,
			"repeated", c.repeated, "omitted", c.omitted, "client", who)
	}
}

// Flush logs the counts of the lines omitted so far, before the node ends. The log may be used
// after it.
func (a *Audit) Flush() {
	for d := range decisions {
		a.turn(decision(d))
	}
	a.changes.Flush()
}

// HostOf returns the IP address in the address of a connection, as an Attempt has it.
func HostOf(a net.Addr) netip.Addr {
	if a == nil {
		return netip.Addr{}
	}
	at, _ := netip.ParseAddrPort(a.String())
	return at.Addr().Unmap().WithZone("")
}

// clipTo shortens a text that a client may have sent.
func clipTo(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}
