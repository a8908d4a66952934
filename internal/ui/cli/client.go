package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clientCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "client", Short: "Find the clients behind a load, and disconnect clients"}, o)
	cmd.AddCommand(clientList(o), clientDisconnect(o))
	return cmd
}

func clientList(o *session.Options) *cobra.Command {
	var q adminapi.ClientQuery
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the clients of the last minute, the busiest first",
		Long: "List the clients of all nodes with their load in the last minute, including clients that have disconnected. " +
			"A * stands for several values, as in producer-*. Without the permission to describe the cluster, you see only " +
			"your own user's clients. If a node does not report its clients, the others are listed, and the exit code is 1.",
		Example: "  chronik client list\n  chronik client list --sort disk\n  chronik client list --topic orders --by user",
		Args:    cobra.NoArgs,
		RunE:    o.Run(func(ctx context.Context, s *session.Session, _ []string) error { return listClients(ctx, s, q) }),
	}

	flags := cmd.Flags()
	flags.StringVar(&q.Sort, "sort", "requests", "sort by one of: "+clientOrders())
	flags.StringVar(&q.By, "by", "", "add up the clients by one of: "+strings.Join(adminapi.ClientGroupings, ", "))
	flags.StringVar(&q.User, "of-user", "", "list only the clients of this user")
	flags.StringVar(&q.ClientID, "client-id", "", "list only the clients with this id")
	flags.StringVar(&q.Address, "address", "", "list only the clients at this IP address")
	flags.StringVar(&q.Topic, "topic", "", "list only the clients that have written or read this topic")
	flags.StringVar(&q.Find, "find", "", "list only the clients with this text in their user, id, address or library")
	flags.IntVar(&q.Limit, "limit", 50, "the maximum number of rows")
	return cmd
}

func clientOrders() string {
	return strings.Join(slices.Sorted(maps.Keys(adminapi.ClientOrders)), ", ")
}

func checkClientQuery(q adminapi.ClientQuery) error {
	switch {
	case adminapi.ClientOrders[q.Sort] == nil:
		return fmt.Errorf("--sort must be one of: %s", clientOrders())
	case q.By != "" && !slices.Contains(adminapi.ClientGroupings, q.By):
		return fmt.Errorf("--by must be one of: %s", strings.Join(adminapi.ClientGroupings, ", "))
	case q.Limit != q.Rows():
		return fmt.Errorf("--limit must be between 1 and %d", adminapi.MaxClients)
	}
	return nil
}

func listClients(ctx context.Context, s *session.Session, q adminapi.ClientQuery) error {
	if err := checkClientQuery(q); err != nil {
		return err
	}

	list, err := s.Clients(ctx, q)
	if err != nil {
		return err
	}
	if err := s.Print(list, func() { printClients(s, list) }); err != nil {
		return err
	}

	if list.OwnOnly {
		s.Note(client.OwnClientsOnly)
	}
	if list.Truncated {
		s.Note("there are more clients: raise --limit, or use a filter")
	}
	return client.MissingClients(list)
}

func printClients(s *session.Session, list *adminapi.ClientList) {
	period := client.Period(list.Seconds)
	text := func(name string) string { return client.OrDash(client.Escaped(name)) }

	var lines [][]string
	for _, c := range list.Clients {
		var topics []string
		for _, t := range c.Topics {
			topics = append(topics, t.Topic)
		}

		lines = append(lines, []string{
			text(c.User), text(c.ClientID), text(c.Address), text(c.Library),
			fmt.Sprint(c.Connections), period.Rate(c.NewConnections), period.Rate(c.Requests),
			period.ByteRate(c.BytesIn), period.ByteRate(c.BytesOut), period.ByteRate(c.DiskBytes),
			fmt.Sprint(c.Errors), period.Delay(c.ThrottleMs), text(strings.Join(topics, ",")),
		})
	}
	s.Table("USER CLIENT-ID ADDRESS LIBRARY CONNS NEW/S REQ/S IN/S OUT/S DISK/S ERRORS THROTTLE TOPICS", lines)
}
