package change

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Disconnect closes connections on all nodes. Their clients may connect again.
type Disconnect struct{ Query adminapi.ConnectionQuery }

// ParseDisconnect parses a user, a client id and an IP address, of which at least one is not empty.
func ParseDisconnect(user, clientID, address string) (d Disconnect, err error) {
	d.Query.ClientID = clientID
	if user != "" {
		d.Query.User, err = ParseUser(user)
		if err != nil {
			return d, err
		}
	}

	if address != "" {
		addr, err := netip.ParseAddr(address)
		if err != nil {
			return d, fmt.Errorf("%q is not an IP address", address)
		}
		d.Query.Address = addr.Unmap().WithZone("").String()
	}

	if !d.Query.Named() {
		return d, errors.New("name the clients by a user, a client id or an address")
	}
	return d, nil
}

// Plan implements Change.
func (d Disconnect) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if err := c.Require(ctx, client.OnCluster(auth.Alter)); err != nil {
		return nil, err
	}

	p := &Plan{Final: true, Command: d.command()}
	p.say("The connections will be closed on all nodes. Clients with valid credentials connect again by themselves.")
	p.measure = func(ctx context.Context) { p.listClients(ctx, c, d.Query, "%s would be disconnected") }
	p.execute = func(ctx context.Context) (done Report, err error) {
		list, err := c.Disconnect(ctx, d.Query)
		if err != nil {
			return done, err
		}

		done.addClients(c, list)
		done.say("Disconnected %s.", counted(len(list.Clients), "client"))
		if len(list.SilentNodes) > 0 {
			err = fmt.Errorf("%s did not respond, and may still have such connections", client.NodesNamed(list.SilentNodes))
		}
		return done, err
	}
	return p, nil
}

func (d Disconnect) command() []string {
	command := []string{"client", "disconnect"}
	if d.Query.User != "" {
		command = append(command, "--of-user", printable.Name(d.Query.User))
	}
	if d.Query.ClientID != "" {
		command = append(command, "--client-id", d.Query.ClientID)
	}
	if d.Query.Address != "" {
		command = append(command, "--address", d.Query.Address)
	}
	return command
}

// listClients adds the clients that a query selects to a plan. loss is a format for their number.
func (p *Plan) listClients(ctx context.Context, c *client.Cluster, q adminapi.ConnectionQuery, loss string) {
	list, err := c.Connections(ctx, q)
	if err != nil {
		p.Unchecked = err
		return
	}

	p.Unchecked = client.MissingConnections(list)
	p.addClients(c, list)
	if len(list.Clients) > 0 {
		p.Losses = append(p.Losses, fmt.Sprintf(loss, counted(len(list.Clients), "client")))
	} else if p.Unchecked == nil {
		p.say("No client is affected.")
	}
}

// addClients makes a list of clients the table of a report.
func (r *Report) addClients(c *client.Cluster, list *adminapi.ConnectionList) {
	r.Data = list
	r.Head = []string{"User", "Client id", "Address", "Connections#", "Last seen"}
	for _, row := range list.Clients {
		r.Rows = append(r.Rows, c.ConnectionCells(row))
	}
}
