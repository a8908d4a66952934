package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/config"
)

func userCommand() *cobra.Command {
	o := &options{}
	cmd := connected(&cobra.Command{Use: "user", Short: "Manage users for SASL authentication"}, o)
	cmd.AddCommand(userList(o), userCreate(o), userDelete(o))
	return cmd
}

func userList(o *options) *cobra.Command {
	return &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List users and their SASL mechanisms", Args: cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, s *session, _ []string) error {
			rows, err := s.Users(ctx)
			if err != nil {
				return err
			}
			return s.print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					lines = append(lines, []string{r.User, strings.Join(r.Mechanisms, ",")})
				}
				s.table("USER MECHANISMS", lines)
			})
		})}
}

func userCreate(o *options) *cobra.Command {
	var from string
	cmd := &cobra.Command{Use: "create USER", Short: "Create a user, or change a user's password", Args: cobra.ExactArgs(1),
		Long: "Create a user, or change a user's password. Without --from the command generates a password and prints it once.",
		RunE: o.run(func(ctx context.Context, s *session, args []string) error {
			password, made := rand.Text(), from == ""
			if !made {
				var err error
				if password, err = readPassword(from, s.in); err != nil {
					return err
				}
			}
			if err := s.SetPassword(ctx, args[0], password); err != nil {
				return err
			}
			if made {
				fmt.Fprintln(s.out, password)
			}
			return nil
		})}
	cmd.Flags().StringVar(&from, "from", "", "a file whose first line is the password; - reads it from standard input")
	return cmd
}

func userDelete(o *options) *cobra.Command {
	return &cobra.Command{Use: "delete USER...", Short: "Delete users and close their connections", Args: cobra.MinimumNArgs(1),
		RunE: o.run(func(ctx context.Context, s *session, names []string) error {
			return s.DeleteUsers(ctx, names)
		})}
}

// readInput returns the content of a file, or of standard input for - if stdin is given.
func readInput(path string, stdin io.Reader) ([]byte, error) {
	if path == "-" && stdin != nil {
		return io.ReadAll(prompted(stdin))
	}
	return os.ReadFile(path)
}

// readPassword returns the first line of a file, or of standard input for -.
func readPassword(path string, stdin io.Reader) (string, error) {
	raw, err := readInput(path, stdin)
	text := ""
	if err == nil {
		text, err = config.PlainText(raw)
	}
	if err != nil {
		return "", fmt.Errorf("reading the password in %s: %w", path, err)
	}
	line, _, _ := strings.Cut(text, "\n")
	if line = strings.TrimSuffix(line, "\r"); line == "" {
		return "", fmt.Errorf("the first line of %s, which should be a password, is empty", path)
	}
	return line, nil
}
