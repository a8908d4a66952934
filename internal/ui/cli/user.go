package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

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
			return s.Print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					lines = append(lines, []string{r.User, strings.Join(r.Mechanisms, ",")})
				}
				s.Table("USER MECHANISMS", lines)
			})
		})}
}

func userCreate(o *session.Options) *cobra.Command {
	var from string
	cmd := &cobra.Command{Use: "create USER", Short: "Create a user, or change a user's password", Args: cobra.ExactArgs(1),
		Long: "Create a user, or change a user's password. Without --from the command generates a password and prints it once.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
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
	return cmd
}

func userDelete(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "delete USER...", Short: "Delete users and close their connections", Args: cobra.MinimumNArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			return s.DeleteUsers(ctx, names)
		})}
}
