package node

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// notes returns the facts that this node adds to the cluster's status. A new kind of fact is added here.
func (c *Core) notes() []adminapi.Note {
	var notes []adminapi.Note
	for limit := range waits.Count {
		if recent := c.env.Waits.Queue(limit).Status().Recent; recent.Counts != (waits.Counts{}) {
			notes = append(notes, waitNote(limit, recent))
		}
	}

	if c.cfg.MayLackPeers() && len(c.metadata.Image().Nodes) == 1 {
		notes = append(notes, aloneNote)
	}

	if c.env.Notes != nil {
		notes = append(notes, c.env.Notes()...)
	}

	notes = append(notes, keytabNotes(c.env.Kerberos)...)
	notes = append(notes, rotationNotes(c.broker.Guard().Users())...)
	notes = append(notes, c.remoteNotes()...)
	notes = append(notes, c.erasureNotes()...)
	return append(notes, policyNotes(c.policies.Reports())...)
}

// aloneNote is for a single node whose Kafka configs suggest other brokers. Only the log names the config, because
// reading configs needs another permission.
var aloneNote = adminapi.Note{
	Severity: adminapi.SeverityNote,
	Text:     "it has no --peers and forms a cluster of its own, although its Kafka configs suggest other brokers",
	Advice:   config.PeersAdvice + " If this is the only broker, remove the config that chronik-server --check names.",
}

// waitNote words the recent long waits and rejections of a limit.
func waitNote(limit waits.Limit, e waits.Episode) adminapi.Note {
	words := limit.Describe()

	var effects []string
	if e.Waits > 0 {
		effects = append(effects, fmt.Sprintf("%s recently waited for up to %v", requests(e.Waits), e.Longest.Round(100*time.Millisecond)))
	}
	if e.Rejections > 0 {
		effects = append(effects, requests(e.Rejections)+" recently had to be retried")
	}

	text := fmt.Sprintf("%s for lack of %s (limit %s)", strings.Join(effects, " and "), words.What, words.Label)
	return adminapi.Note{Severity: adminapi.SeverityNote, Text: text + holderClause(e.Largest), Advice: words.Advice}
}

func requests(n int64) string {
	if n == 1 {
		return "1 request"
	}
	return fmt.Sprintf("%d requests", n)
}

// holderClause names the largest holder of a limit. It returns "" if no connection of this node holds any.
func holderClause(s waits.Share) string {
	if s.Holders == 0 {
		return ""
	}

	who := "a client"
	if s.Client.ID != "" {
		who = fmt.Sprintf("client %q", s.Client.ID)
	}
	if s.Client.User != "" {
		who += fmt.Sprintf(" of user %q", s.Client.User)
	}
	if s.Client.Address != "" {
		who += " at " + s.Client.Address
	}

	if s.Holders == 1 {
		return "; the only holder was " + who
	}
	return fmt.Sprintf("; the largest of %d holders was %s, with %d%%", s.Holders, who, s.Percent)
}

// registerWaits registers the metrics of the limits that clients share.
func (c *Core) registerWaits(reg prometheus.Registerer) {
	for limit := range waits.Count {
		queue := c.env.Waits.Queue(limit)
		m := metrics{reg, "limit", prometheus.Labels{"limit": limit.Describe().Label}}
		m.counter("long_waits_total", "Requests that have waited for a shared limit for more than a second.",
			func() float64 { return float64(queue.Status().Totals.Waits) })
		m.gauge("waiting_requests", "Requests that have waited for a shared limit for more than a second, and still wait.",
			func() float64 { return float64(queue.Status().Waiting) })
		m.counter("rejections_total", "Requests and connections that a shared limit has turned away, so that their clients had to retry.",
			func() float64 { return float64(queue.Status().Totals.Rejections) })
	}
}
