package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clientDisconnect(o *session.Options) *cobra.Command {
	var user, clientID, address string
	var do session.Consent
	cmd := &cobra.Command{Use: "disconnect", Short: "Close the connections of a user or a client on all nodes", Args: cobra.NoArgs,
		Long: "Close the connections that match all the given flags, on all nodes. Clients with valid credentials connect " +
			"again. Without --execute the command lists the clients. If a node does not respond, the exit code is 1.",
		Example: "  chronik client disconnect --of-user billing --execute\n  chronik client disconnect --client-id 'loader-*' --address 10.0.0.7",
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			disconnect, err := change.ParseDisconnect(user, clientID, address)
			if err != nil {
				return err
			}
			return s.Make(ctx, disconnect, do)
		})}

	flags := cmd.Flags()
	flags.StringVar(&user, "of-user", "", "the clients of this user")
	flags.StringVar(&clientID, "client-id", "", "the clients with this id, as chronik client list shows it")
	flags.StringVar(&address, "address", "", "the clients at this IP address")
	do.Flag(flags)
	return cmd
}
