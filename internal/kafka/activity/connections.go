package activity

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// SelectConnection returns a client as a row of a result, and reports whether a query names it.
func SelectConnection(c adminapi.ConnectedClient, q adminapi.ConnectionQuery) (row adminapi.ConnectedClient, named bool) {
	c.ClientID = shortened(c.ClientID, maxClientID)
	name := adminapi.ClientName{User: c.User, ClientID: c.ClientID, Address: c.Address}
	return c, matches(name, adminapi.ClientQuery{User: q.User, ClientID: q.ClientID, Address: q.Address})
}

// SummarizeConnections adds up the rows of each client, and sorts and limits them.
func SummarizeConnections(list *adminapi.ConnectionList) {
	compare := func(a, b adminapi.ConnectedClient) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.Address, b.Address))
	}
	slices.SortFunc(list.Clients, compare)

	rows := []adminapi.ConnectedClient{}
	for _, c := range list.Clients {
		if len(rows) == 0 || compare(rows[len(rows)-1], c) != 0 {
			rows = append(rows, c)
			continue
		}

		sum := &rows[len(rows)-1]
		sum.Connections += c.Connections
		if c.LastSeen.After(sum.LastSeen) {
			sum.LastSeen = c.LastSeen
		}
	}

	list.Truncated = list.Truncated || len(rows) > adminapi.MaxClients
	list.Clients = rows[:min(len(rows), adminapi.MaxClients)]
}

// maxDeparted bounds the clients that are remembered for one user's old password.
const maxDeparted = 256

// OldPasswords remembers the clients that have used the old password of a rotation and have left. A minute's activity
// would miss a nightly job. The zero value is ready, and it is safe for concurrent use.
type OldPasswords struct {
	mu     sync.Mutex
	byUser map[string]*departed
}

// departed has the clients of one old password, with the times of their last use.
type departed struct {
	account   *auth.Account
	lastSeen  map[adminapi.ClientName]time.Time
	truncated bool
}

// Note records a use of an old password. Client ids that differ only in their numbers count as one.
func (o *OldPasswords) Note(c adminapi.ConnectedClient, account *auth.Account) {
	name := adminapi.ClientName{User: c.User, ClientID: pattern(shortened(c.ClientID, maxClientID)), Address: c.Address}

	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byUser == nil {
		o.byUser = map[string]*departed{}
	}
	clients := o.byUser[c.User]
	if clients == nil || clients.account != account {
		clients = &departed{account: account, lastSeen: map[adminapi.ClientName]time.Time{}}
		o.byUser[c.User] = clients
	}

	if _, known := clients.lastSeen[name]; !known && len(clients.lastSeen) >= maxDeparted {
		clients.truncated = true
		return
	}
	clients.lastSeen[name] = c.LastSeen
}

// AddTo adds the clients that a query names to a list. It forgets those of the rotations that have ended.
func (o *OldPasswords) AddTo(list *adminapi.ConnectionList, q adminapi.ConnectionQuery, users *auth.Users) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for user, clients := range o.byUser {
		if clients.account != users.OldAccount(user) {
			delete(o.byUser, user)
			continue
		}

		list.Truncated = list.Truncated || clients.truncated && accepts(q.User, user)
		for name, at := range clients.lastSeen {
			client := adminapi.ConnectedClient{User: user, ClientID: name.ClientID, Address: name.Address, LastSeen: at}
			if row, named := SelectConnection(client, q); named {
				list.Clients = append(list.Clients, row)
			}
		}
	}
}
