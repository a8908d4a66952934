package broker

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/activity"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// connections has the open connections of this node's clients, so that administrators can list and close them
// (adminapi.ConnectionsTag). The zero value is ready.
type connections struct {
	oldPasswords activity.OldPasswords

	mu   sync.Mutex
	open map[*conn]struct{}
}

// register lists a new connection, and has the server close it once it is revoked.
func (c *conn) register() {
	if c.virtual() {
		return
	}
	if c.socket != nil {
		c.socket.CloseWhen(func() bool { return c.broker.guard.CheckRevoked(c.session.LatestCaller()) != nil })
	}

	all := &c.broker.connections
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.open == nil {
		all.open = map[*conn]struct{}{}
	}
	all.open[c] = struct{}{}
}

// unregister undoes register.
func (c *conn) unregister() {
	who := c.session.LatestCaller()
	c.broker.notePasswordUse(c.describe(who), who.Account())

	all := &c.broker.connections
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.open, c)
}

// noteClientID remembers the client id of a request, which may be nil.
func (c *conn) noteClientID(id *string) {
	if known := c.clientID.Load(); id != nil && (known == nil || *known != *id) {
		c.clientID.Store(new(strings.Clone(*id))) // The request's own string may keep its frame in memory.
	}
}

// describe returns the connection's client. Any goroutine may call it.
func (c *conn) describe(who *access.Caller) adminapi.ConnectedClient {
	client := adminapi.ConnectedClient{User: who.Principal.Name(), Address: who.Host.String(), LastSeen: c.broker.env.Clock.Now()}
	if id := c.clientID.Load(); id != nil {
		client.ClientID = *id
	}
	return client
}

// NotePasswordUse records that a client has used a service other than the Kafka protocol, if it did so with the old
// password of a rotation.
func (b *Broker) NotePasswordUse(as auth.Connection, service string) {
	client := adminapi.ConnectedClient{User: as.User, ClientID: service, Address: auth.HostOf(as.Remote).String(), LastSeen: b.env.Clock.Now()}
	b.notePasswordUse(client, as.Account)
}

func (b *Broker) notePasswordUse(client adminapi.ConnectedClient, account *auth.Account) {
	if account != nil && account == b.guard.Users().OldAccount(client.User) {
		b.connections.oldPasswords.Note(client, account)
	}
}

// serveConnections answers the query in the tags of a request, if there is one. Listing the connections of other users
// needs Describe on the cluster, and closing any needs Alter.
func (b *Broker) serveConnections(ctx context.Context, rc *request.Context, from, to *kmsg.Tags, validateOnly bool) error {
	if !adminapi.Has(from, adminapi.ConnectionsTag) || rc.Who == nil {
		return nil
	}

	q, err := adminapi.Get[adminapi.ConnectionQuery](from, adminapi.ConnectionsTag)
	switch {
	case err != nil:
		err = request.Coded(kerr.InvalidRequest, err.Error())
	case !validateOnly && !q.Named():
		err = request.Coded(kerr.InvalidRequest, "Name a user, a client id or an address.")
	case !validateOnly:
		err = b.authorizer.mayCluster(rc, auth.Alter)
	case q.User != rc.Who.Principal.Name():
		err = b.authorizer.mayCluster(rc, auth.Describe)
	}
	if err != nil {
		adminapi.Put(to, adminapi.ConnectionsTag, adminapi.ConnectionList{Code: request.CodeOf(err), Error: *request.MessageOf(err)})
		return nil
	}

	turn := b.clients.turnFor(q.Local)
	if !turn.Acquire(ctx, 1, request.MemoryTimeout, b.env.Draining) {
		return request.ErrBusy
	}
	defer turn.Release(1)

	var list adminapi.ConnectionList
	if q.Local {
		b.selectConnections(rc, q, validateOnly, &list)
	} else {
		b.gatherConnections(ctx, rc, q, validateOnly, &list)
	}
	activity.SummarizeConnections(&list)

	adminapi.Put(to, adminapi.ConnectionsTag, list)
	encoded, _ := adminapi.Bytes(to, adminapi.ConnectionsTag)
	return b.env.Reserve(ctx, rc, 2*int64(len(encoded)))
}

// selectConnections adds this node's connections to list, and closes them unless validateOnly is set.
func (b *Broker) selectConnections(rc *request.Context, q adminapi.ConnectionQuery, validateOnly bool, list *adminapi.ConnectionList) {
	b.connections.mu.Lock()
	open := slices.Collect(maps.Keys(b.connections.open))
	b.connections.mu.Unlock()

	users := b.guard.Users()
	var selected []*access.Caller
	for _, c := range open {
		who := c.session.LatestCaller()
		row, named := activity.SelectConnection(c.describe(who), q)
		usesOld := who.Account() != nil && who.Account() == users.OldAccount(row.User)
		if named && (usesOld || !q.OldPassword) && b.guard.CheckRevoked(who) == nil {
			row.Connections = 1
			list.Clients = append(list.Clients, row)
			selected = append(selected, who)
		}
	}
	if q.OldPassword {
		b.connections.oldPasswords.AddTo(list, q, users)
	}
	if validateOnly || len(selected) == 0 {
		return
	}

	log := b.changesOf(rc, "user", clipped(q.User), "client", clipped(q.ClientID), "address", clipped(q.Address))
	defer log.end()
	log.announce()
	for _, who := range selected {
		who.Disconnect()
	}
	log.result(nil, audit.ClientsDisconnected, append(log.subject, "connections", len(selected))...)
}

// gatherConnections has all nodes run selectConnections.
func (b *Broker) gatherConnections(ctx context.Context, rc *request.Context, q adminapi.ConnectionQuery, validateOnly bool, list *adminapi.ConnectionList) {
	q.Local = true
	var mu sync.Mutex // guards list
	list.SilentNodes = b.askEachNode(func(node int32) error {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Version = 1 // the first with tagged fields
		req.ValidateOnly = validateOnly
		adminapi.Put(&req.UnknownTags, adminapi.ConnectionsTag, q)

		resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
		if err := b.askAsClient(ctx, rc, node, req, resp); err != nil {
			return err
		}
		part, err := adminapi.Get[adminapi.ConnectionList](&resp.UnknownTags, adminapi.ConnectionsTag)
		if err != nil || part.Code != 0 {
			return errUnreached
		}

		mu.Lock()
		defer mu.Unlock()
		list.Clients = append(list.Clients, part.Clients...)
		list.Truncated = list.Truncated || part.Truncated
		activity.SummarizeConnections(list)
		return nil
	})
}
