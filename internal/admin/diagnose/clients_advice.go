package diagnose

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// ShowClients is the Step that lists the clients at the address in Finding.Of.
const ShowClients Step = "clients"

const (
	// maxClientNotes bounds the notes about clients in a status.
	maxClientNotes = 5
	// clientCheckTimeout keeps a stalled node from delaying a status for long.
	clientCheckTimeout = 4 * time.Second
)

// CheckClients adds notes about the applications with well-known mistakes to an overview. It adds none if the cluster
// does not respond, because the overview's other findings then say why.
func CheckClients(ctx context.Context, s *client.Cluster, o *Overview) {
	timeout := clientCheckTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	list, err := s.Clients(ctx, adminapi.ClientQuery{Mistakes: true, Limit: maxClientNotes})
	if err == nil {
		o.careless = list.Clients
	}
}

func (o *Overview) checkCarelessClients(j *checker) {
	for _, c := range o.careless {
		what, do := describeMistake(&c)
		if what == "" {
			continue
		}

		who := "unauthenticated"
		if c.User != "" {
			who = "user " + client.Escaped(c.User)
		}
		do.step = ShowClients
		do.of = c.Address
		j.note(do, "the client %q (%s, at %s) %s", c.ClientID, who, c.Address, what)
	}
}

// describeMistake returns what a client does wrong, and the fix. what is empty for a kind of a later release.
func describeMistake(c *adminapi.Client) (what string, do suggestion) {
	if c.Mistake == nil {
		return "", do
	}

	const slowDown = " Until then, you can slow down all new connections from its address:"
	do.action = Action{"quota", "set", client.Quoted("ip:" + c.Address), "connections=5"}

	rate := c.Mistake.PerSecond
	switch c.Mistake.Kind {
	case adminapi.ProducerChurn:
		what = fmt.Sprintf("starts %.0f new producers per second", rate)
		do.advice = "Create one producer and reuse it for all messages, because partitions remember every producer." + slowDown
	case adminapi.ConnectionChurn:
		what = fmt.Sprintf("opens %.0f new connections per second", rate)
		do.advice = "Create one client and keep it open, or enable keep-alive for HTTP." + slowDown
		if c.User == "" {
			do.advice = "Correct its credentials or its security protocol." + slowDown
		}
	case adminapi.GroupChurn:
		what = fmt.Sprintf("uses new groups at a rate of %.1f per second", rate)
		do = suggestion{advice: "Give the application a fixed group.id, or assign partitions without a group. " +
			"Each group takes memory until its offsets expire."}
	case adminapi.TransactionalIDChurn:
		what = fmt.Sprintf("uses %.1f new transactional ids per second", rate)
		do = suggestion{advice: "Give each instance of the application a fixed transactional.id, and reuse its producer. " +
			"Each id takes memory until it expires."}
	case adminapi.RequestFlood:
		what = fmt.Sprintf("sends %.0f requests per second that carry no records, such as %s", rate, c.API)
		do.advice = "Look for a loop without a pause, a commit after each record, or fetch.max.wait.ms=0. Until then, set a quota:"
		do.action = Action{"quota", "set", client.Quoted(quotaEntity(c.ClientName)), "requests=5%"}
	}
	return what, do
}

// quotaEntity returns the narrowest entity of chronik quota set that covers a client.
func quotaEntity(name adminapi.ClientName) string {
	canBeTyped := func(text string) bool {
		return text != "" && text == client.Escaped(text) && !strings.ContainsAny(text, "*,…")
	}

	var parts []string
	if canBeTyped(name.User) && name.User != auth.Anonymous.Name() {
		parts = append(parts, "user:"+name.User)
	}
	if canBeTyped(name.ClientID) {
		parts = append(parts, "client:"+name.ClientID)
	}

	if len(parts) == 0 {
		return "client:*"
	}
	return strings.Join(parts, ",")
}
