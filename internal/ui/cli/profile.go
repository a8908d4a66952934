package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func profileCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "profile", Short: "Manage connection profiles: named cluster addresses and credentials"}
	cmd.AddCommand(profileSet(), profileList(), profileUse(),
		&cobra.Command{Use: "delete NAME", Short: "Delete a profile and its tokens", Args: cobra.ExactArgs(1), ValidArgsFunction: session.ProfileNames,
			RunE: func(_ *cobra.Command, args []string) error { return profile.Delete(args[0]) }})
	return cmd
}

func profileUse() *cobra.Command {
	var none bool
	cmd := &cobra.Command{Use: "use {NAME | --none}", Short: "Set the default profile", Args: cobra.MaximumNArgs(1), ValidArgsFunction: session.ProfileNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if none == (len(args) == 1) {
				return errors.New("give either the name of a profile or --none")
			}
			noteOverridingVariables(cmd.ErrOrStderr())
			return profile.Use(strings.Join(args, ""))
		}}
	cmd.Flags().BoolVar(&none, "none", false, "clear the default profile")
	return cmd
}

// noteOverridingVariables names the variables that keep commands from using the default profile.
func noteOverridingVariables(errs io.Writer) {
	for _, variable := range []string{session.ProfileVariable, session.BrokersVariable} {
		if os.Getenv(variable) != "" {
			fmt.Fprintf(errs, "note: %s is set, and takes precedence in this shell\n", variable)
		}
	}
}

func profileSet() *cobra.Command {
	cmd := &cobra.Command{Use: "set NAME", Short: "Create or update a profile", Args: cobra.ExactArgs(1), ValidArgsFunction: session.ProfileNames,
		Example: "  chronik profile set prod -b h1:9092,h2:9092 --certs-dir certs --user ann --password-file ann.txt\n  chronik topic list --profile prod",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := profile.Load(args[0])
			if err != nil && !errors.Is(err, profile.ErrUnknown) {
				return err
			}
			f := cmd.Flags()
			if user, _ := f.GetString("user"); f.Changed("password-file") || f.Changed("user") && user != p.User {
				p.Password, p.PasswordFile = "", ""
			}
			if file, _ := f.GetString("token-file"); file != "" {
				p.User, p.Password, p.PasswordFile = "", "", ""
			}
			if user, _ := f.GetString("user"); user != "" {
				p.TokenFile = ""
			}
			if f.Changed("tls") {
				p.TLS, _ = f.GetBool("tls")
			}
			for flag, value := range session.ProfileFlags(&p) {
				if f.Changed(flag) {
					*value, _ = f.GetString(flag)
				}
			}
			if err := session.SetKerberos(&p, f); err != nil {
				return err
			}
			if p.PasswordFile == "-" {
				p.PasswordFile = ""
				if p.Password, err = session.ReadPassword("-", cmd.InOrStdin()); err != nil {
					return err
				}
			}
			if err := profile.Save(args[0], p); err != nil {
				return err
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "%s saved: give --profile %[1]s, or choose it with chronik profile use %[1]s\n", args[0])
			return nil
		}}
	f := cmd.Flags()
	f.StringP("brokers", "b", "", "bootstrap servers, host:port separated by commas")
	f.String("certs-dir", "", "connect with TLS: the directory of ca.crt, client.crt and client.key")
	f.String("user", "", "the SASL user name")
	f.String("password-file", "", "a file whose first line is the password; - reads it from standard input, and stores "+
		"it in the profile")
	f.String("token-file", "", "a file with an OAuth token, in place of a user and a password")
	session.AddKerberosFlags(f)
	f.Bool("tls", false, session.TLSUsage)
	f.String("registry", "", "the schema registry's URLs, separated by commas")
	return cmd
}

func profileList() *cobra.Command {
	type row struct {
		Name    string `json:"name"`
		Current bool   `json:"current"`
		profile.Profile
	}
	o := &session.Options{}
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the profiles, without their passwords and tokens", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			names, failed := profile.Names()
			if err := cmp.Or(failed, o.CheckOutput()); err != nil {
				return err
			}
			rows, lines, current := []row{}, [][]string{}, cmp.Or(os.Getenv(session.ProfileVariable), profile.Current())
			for _, name := range names {
				p, err := profile.Load(name)
				failed, rows = errors.Join(failed, err), append(rows, row{name, name == current, p})
				lines = append(lines, []string{name, fmt.Sprint(name == current), client.OrDash(p.Brokers), client.OrDash(p.User), client.OrDash(p.CertsDir)})
			}
			s := &session.Session{Options: o, Out: cmd.OutOrStdout()}
			return errors.Join(failed, s.Print(rows, func() { s.Table("PROFILE CURRENT BROKERS USER CERTS", lines) }))
		}}
	cmd.Flags().StringVarP(&o.Output, "output", "o", "table", "output format: table or json")
	return cmd
}
