package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func userCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "user", Short: "Manage users for SASL authentication"}, o)
	cmd.AddCommand(userList(o), userCreate(o), userPasswd(o), userRotate(o), userRotations(o), userEndRotation(o), userDelete(o))
	return cmd
}

func userList(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List users and their SASL mechanisms", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			rows, err := s.Users(ctx)
			if err != nil {
				return err
			}

			var lines [][]string
			for _, r := range rows {
				lines = append(lines, []string{r.Typed(), strings.Join(r.Mechanisms, ",")})
			}
			return s.Print(rows, func() { s.Table("USER MECHANISMS", lines) })
		})}
}

func userDelete(o *session.Options) *cobra.Command {
	var do session.Consent
	cmd := &cobra.Command{Use: "delete USER...", Short: "Delete users and close their connections", Args: cobra.MinimumNArgs(1),
		Long: "Delete users and close their connections. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			remove, err := change.ParseDeleteUsers(names...)
			if err != nil {
				return err
			}
			return s.Make(ctx, remove, do)
		})}
	do.Flag(cmd.Flags())
	return cmd
}
