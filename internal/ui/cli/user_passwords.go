package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// newPassword is the flag --from, and the output of a command that sets a password.
type newPassword struct {
	User string `json:"user"`
	// Generated is empty unless the command has made the password up, so that nobody else knows it.
	Generated string `json:"password,omitempty"`

	from string
}

func (n *newPassword) flag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&n.from, "from", "", "a file whose first line is the password; - reads it from standard input")
}

// read returns the password of --from, or generates one.
func (n *newPassword) read(s *session.Session) (string, error) {
	if n.from != "" {
		return session.ReadPassword(n.from, s.In)
	}
	n.Generated = rand.Text()
	return n.Generated, nil
}

// set makes the change that gives a user the password, and prints the result. It prints a generated password even if the
// request fails, because only the response may have been lost.
func (n *newPassword) set(ctx context.Context, s *session.Session, user string, c change.Change, do session.Consent) error {
	plan, err := c.Plan(ctx, s.Cluster)
	if err != nil {
		return err
	}

	if err = s.Carry(ctx, plan, do); err != nil {
		if sent := !plan.Executable(); !sent || n.Generated == "" {
			return err
		}
		s.Warn("the change may have been made all the same: keep this password until you know")
	}

	n.User = user
	return errors.Join(err, s.Print(n, func() {
		if n.Generated != "" {
			fmt.Fprintln(s.Out, n.Generated)
		}
	}))
}

// parse returns the change that replaces a user's password.
func (n *newPassword) parse(s *session.Session, user string) (change.SetPassword, error) {
	password, err := n.read(s)
	if err != nil {
		return change.SetPassword{}, err
	}
	return change.ParseSetPassword(user, password)
}

func userCreate(o *session.Options) *cobra.Command {
	var next newPassword
	var do session.Consent
	cmd := &cobra.Command{Use: "create USER", Short: "Create a user, or replace a password and close its connections", Args: cobra.ExactArgs(1),
		Long: "Create a user. Without --from the command generates a password and prints it once. With --execute it " +
			"replaces the password of an existing user, and closes the user's connections on all nodes.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			set, err := next.parse(s, args[0])
			if err != nil {
				return err
			}

			// A super user needs no proof, and may have logged in with the old password of a rotation.
			if present, _ := s.ReadLogin(); present != "" && set.User == s.User {
				if caller, err := s.WhoAmI(ctx); err == nil && !caller.Super {
					set = set.Proving(present)
				}
			}
			return next.set(ctx, s, set.User, set, do)
		})}
	next.flag(cmd)
	do.Flag(cmd.Flags())
	return cmd
}

func userPasswd(o *session.Options) *cobra.Command {
	var next newPassword
	var do session.Consent
	cmd := &cobra.Command{Use: "passwd", Short: "Change your own password", Args: cobra.NoArgs,
		Long: "Change the password with which you log in, and close your connections on all nodes. This needs no permission. " +
			"Without --from the command generates a password and prints it once. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			present, _ := s.ReadLogin() // The session has logged in with it.
			if present == "" {
				return errors.New("you have not logged in with a password: pass --user and --password-file")
			}

			set, err := next.parse(s, printable.Name(s.User))
			if err != nil {
				return err
			}
			if err := next.set(ctx, s, set.User, set.Proving(present), do); err != nil {
				return err
			}

			s.Note("your password has changed: put the new one into your password file or profile")
			return nil
		})}
	next.flag(cmd)
	do.Flag(cmd.Flags())
	return cmd
}

func userRotate(o *session.Options) *cobra.Command {
	var next newPassword
	var until string
	cmd := &cobra.Command{Use: "rotate USER", Short: "Give a user a new password, and keep the old one for a while", Args: cobra.ExactArgs(1),
		Long: "Give a user a new password without disconnecting anybody. The old one stays valid until --until, or until " +
			"chronik user end-rotation. Without --from the command generates a password and prints it once.",
		Example: "  chronik user rotate billing\n  chronik user rotate billing --from new.password --until 7d",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			password, err := next.read(s)
			if err != nil {
				return err
			}

			rotate, err := change.ParseRotatePassword(args[0], password, until)
			if err != nil {
				return err
			}
			return next.set(ctx, s, rotate.User, rotate, session.Consent{})
		})}
	next.flag(cmd)
	cmd.Flags().StringVar(&until, "until", "", "end the old password after a duration such as 7d, or at a time such as 2030-01-31T18:00")
	return cmd
}

func userRotations(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "rotations [USER]", Short: "List the old passwords, and the clients that still use them", Args: cobra.MaximumNArgs(1),
		Long: "List the users with two passwords, and the clients that have used the old one since the rotation began. A node " +
			"that restarts forgets the clients that have left. If a node does not report its clients, or USER has no " +
			"old password, the exit code is 1.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) (err error) {
			var user string
			if len(args) > 0 {
				user, err = change.ParseUser(args[0])
				if err != nil {
					return err
				}
			}

			rotations, incomplete, err := s.Rotations(ctx, user)
			if err != nil {
				return err
			}

			if user != "" && len(rotations) == 0 { // An empty list would say that the rotation can be ended.
				return errors.Join(s.Print(rotations, func() {}), noRotation(ctx, s, user))
			}

			var lines [][]string
			for _, r := range rotations {
				ends := "on command"
				if !r.Until.IsZero() {
					ends = s.Moment(r.Until)
				}
				if len(r.Clients) == 0 {
					lines = append(lines, []string{printable.Name(r.User), "-", "-", "0", "-", ends})
				}
				for _, c := range r.Clients {
					lines = append(lines, append(s.ConnectionCells(c), ends))
				}
			}

			err = s.Print(rotations, func() { s.Table("USER CLIENT-ID ADDRESS CONNECTIONS LAST-SEEN ENDS", lines) })
			return errors.Join(err, incomplete)
		})}
}

// noRotation returns the reason why a user has no rotation.
func noRotation(ctx context.Context, s *session.Session, user string) error {
	users, err := s.Users(ctx, user)
	if err != nil {
		return err
	}
	if len(users) == 0 {
		return fmt.Errorf("the user %s does not exist", printable.Name(user))
	}
	return fmt.Errorf("the user %s has no old password: chronik user rotations lists the users that have one", printable.Name(user))
}

func userEndRotation(o *session.Options) *cobra.Command {
	var at string
	var do session.Consent
	cmd := &cobra.Command{Use: "end-rotation USER", Short: "End a user's old password, and close its connections", Args: cobra.ExactArgs(1),
		Long: "End a user's old password, and close the connections that have used it. Without --execute the command lists " +
			"their clients. --at sets or moves the end instead, and needs --execute only if there are such clients.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			end, err := change.ParseEndRotation(args[0], at)
			if err != nil {
				return err
			}
			return s.Make(ctx, end, do)
		})}
	cmd.Flags().StringVar(&at, "at", "", "end it after a duration such as 7d, or at a time such as 2030-01-31T18:00")
	do.Flag(cmd.Flags())
	return cmd
}
