package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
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
			return showUsers(s, rows)
		})}
}

func showUsers(s *session.Session, rows []client.User) error {
	return s.Print(rows, func() {
		var lines [][]string
		for _, r := range rows {
			lines = append(lines, []string{r.User, strings.Join(r.Mechanisms, ",")})
		}
		s.Table("USER MECHANISMS", lines)
	})
}

func userCreate(o *session.Options) *cobra.Command {
	var from string
	var do session.Consent
	cmd := &cobra.Command{Use: "create USER", Short: "Create a user, or change a user's password", Args: cobra.ExactArgs(1),
		Long: "Create a user. Without --from the command generates a password and prints it once. With --execute it " +
			"replaces the password of an existing user.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			replaced := func(ctx context.Context) ([]string, error) { return replacedPassword(ctx, s, args[0]) }
			if err := s.MayRisk(ctx, &do, replaced); err != nil {
				return err
			}

			password, made := rand.Text(), from == ""
			if !made {
				var err error
				if password, err = session.ReadPassword(from, s.In); err != nil {
					return err
				}
			}
			if err := s.SetPassword(ctx, args[0], password); err != nil {
				return err
			}
			if made {
				fmt.Fprintln(s.Out, password)
			}
			return nil
		})}
	cmd.Flags().StringVar(&from, "from", "", "a file whose first line is the password; - reads it from standard input")
	do.Flag(cmd.Flags())
	return cmd
}

// replacedPassword returns what a new password for this user would lose.
func replacedPassword(ctx context.Context, s *session.Session, user string) ([]string, error) {
	users, err := s.Users(ctx)
	if !slices.ContainsFunc(users, func(u client.User) bool { return u.User == user }) {
		return nil, err
	}
	return []string{fmt.Sprintf("the user %s exists, and clients with its present password could no longer connect", client.Quoted(user))}, nil
}

func userDelete(o *session.Options) *cobra.Command {
	var do session.Consent
	cmd := &cobra.Command{Use: "delete USER...", Short: "Delete users and close their connections", Args: cobra.MinimumNArgs(1),
		Long: "Delete users and close their connections. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			if do.Yes {
				return s.DeleteUsers(ctx, names)
			}
			return showDeleteUsers(ctx, s, names)
		})}
	do.Flag(cmd.Flags())
	return cmd
}

func showDeleteUsers(ctx context.Context, s *session.Session, names []string) error {
	all, err := s.Users(ctx)
	if err != nil {
		return err
	}

	rows := []client.User{}
	for _, name := range names {
		i := slices.IndexFunc(all, func(u client.User) bool { return u.User == name })
		if i < 0 {
			return fmt.Errorf("the user %s does not exist: chronik user list shows the users", client.Quoted(name))
		}
		rows = append(rows, all[i])
	}
	return errors.Join(showUsers(s, rows), session.ErrNotExecuted)
}
