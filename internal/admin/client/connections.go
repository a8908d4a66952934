package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

var errNoConnections = errors.New("this cluster does not list its connections: that needs Chronik 0.9.0 or later")

// Connections returns the clients of all nodes that a query selects.
func (s *Cluster) Connections(ctx context.Context, q adminapi.ConnectionQuery) (*adminapi.ConnectionList, error) {
	list, err := s.askConnections(ctx, q, true)
	return list, Needing(err, OnCluster(auth.Describe))
}

// Disconnect closes the connections that a query selects, and returns their clients.
func (s *Cluster) Disconnect(ctx context.Context, q adminapi.ConnectionQuery) (*adminapi.ConnectionList, error) {
	list, err := s.askConnections(ctx, q, false)
	return list, Needing(err, OnCluster(auth.Alter))
}

func (s *Cluster) askConnections(ctx context.Context, q adminapi.ConnectionQuery, dry bool) (*adminapi.ConnectionList, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dry
	list, err := sendTagged[adminapi.ConnectionList](ctx, s, req, adminapi.ConnectionsTag, q, errNoConnections)
	if err != nil {
		return nil, err
	}
	return list, ResponseError(list.Code, &list.Error)
}

// MissingConnections returns an error if a list lacks some clients.
func MissingConnections(list *adminapi.ConnectionList) error {
	switch {
	case len(list.SilentNodes) > 0:
		return fmt.Errorf("the list of clients is incomplete: %s did not respond", NodesNamed(list.SilentNodes))
	case list.Truncated:
		return errors.New("the list of clients is incomplete, because there are too many")
	}
	return nil
}

// ConnectionCells returns a client's user, id, address, open connections, and the time when it was last connected.
func (s *Cluster) ConnectionCells(c adminapi.ConnectedClient) []string {
	seen := "now"
	if c.Connections == 0 {
		seen = s.Moment(c.LastSeen)
	}
	return []string{User{User: c.User}.Typed(), OrDash(Escaped(c.ClientID)), c.Address, fmt.Sprint(c.Connections), seen}
}

// Moment writes a time in the user's zone, so that Deadline reads it back.
func (s *Cluster) Moment(t time.Time) string { return t.In(s.now().Location()).Format(time.RFC3339) }

// Rotation is a user with two passwords, and the clients that have used the old one since the rotation began.
type Rotation struct {
	User string `json:"user"`
	adminapi.Rotation
	Clients []adminapi.ConnectedClient `json:"clients"`
}

// Rotations returns the running rotations, or only that of a user if it is not empty. incomplete is the result of
// MissingConnections.
func (s *Cluster) Rotations(ctx context.Context, user string) (all []Rotation, incomplete, err error) {
	var names []string
	if user != "" {
		names = append(names, user)
	}
	users, err := s.Users(ctx, names...)
	if err != nil {
		return nil, nil, err
	}

	all = []Rotation{}
	for _, u := range users {
		if u.Rotation != nil {
			all = append(all, Rotation{User: u.User, Rotation: *u.Rotation, Clients: []adminapi.ConnectedClient{}})
		}
	}
	if len(all) == 0 {
		return all, nil, nil
	}

	list, err := s.Connections(ctx, adminapi.ConnectionQuery{User: user, OldPassword: true})
	if err != nil {
		return nil, nil, err
	}
	for _, c := range list.Clients {
		if at := slices.IndexFunc(all, func(r Rotation) bool { return r.User == c.User }); at >= 0 {
			all[at].Clients = append(all[at].Clients, c)
		}
	}
	return all, MissingConnections(list), nil
}
