package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func userCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "user", Short: "Manage users for SASL authentication"}, o)
	cmd.AddCommand(userList(o), userCreate(o), userDelete(o))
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

// createdUser is the output of chronik user create. It has only a generated password, which nobody else knows.
type createdUser struct {
	User     string `json:"user"`
	Password string `json:"password,omitempty"`
}

func userCreate(o *session.Options) *cobra.Command {
	var from string
	var do session.Consent
	cmd := &cobra.Command{Use: "create USER", Short: "Create a user, or change a user's password", Args: cobra.ExactArgs(1),
		Long: "Create a user. Without --from the command generates a password and prints it once. With --execute it " +
			"replaces the password of an existing user.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) (err error) {
			var created createdUser
			var password string
			if from == "" {
				password = rand.Text()
				created.Password = password
			} else if password, err = session.ReadPassword(from, s.In); err != nil {
				return err
			}

			set, err := change.ParseSetPassword(args[0], password)
			if err != nil {
				return err
			}
			if err := s.Make(ctx, set, do); err != nil {
				return err
			}

			created.User = set.User
			return s.Print(created, func() {
				if created.Password != "" {
					fmt.Fprintln(s.Out, created.Password)
				}
			})
		})}
	cmd.Flags().StringVar(&from, "from", "", "a file whose first line is the password; - reads it from standard input")
	do.Flag(cmd.Flags())
	return cmd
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
