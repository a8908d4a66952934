package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/ui/client"
	"github.com/chronik-go/chronik/internal/ui/profile"
)

// profileVariable is the environment variable that chooses a profile for one shell.
const profileVariable = "CHRONIK_PROFILE"

// resolve completes the options from the profile, and chooses the credentials.
func (o *options) resolve(cmd *cobra.Command) error {
	if err := o.useProfile(cmd); err != nil {
		return err
	}
	return o.chooseCredentials(cmd)
}

// useProfile fills the options that no flag has set from a profile, if one applies. A command that names
// brokers gets a profile only by --profile, so that credentials are never sent to another cluster by
// accident.
func (o *options) useProfile(cmd *cobra.Command) error {
	f := cmd.Flags()
	name := o.profile
	if name == "" && !f.Changed("brokers") {
		if name = os.Getenv(profileVariable); name == "" && os.Getenv(BrokersVariable) == "" {
			name = profile.Current()
		}
	}
	if name == "" {
		return nil
	}
	p, err := profile.Load(name)
	if err != nil {
		return err
	}
	if o.profile == "" {
		if registry, _ := f.GetString("registry"); registry != "" && registry != p.Registry {
			if cmd.HasParent() && cmd.Parent().Name() == "schema" { // schema commands connect only to the registry
				if !f.Changed("registry") && os.Getenv(profileVariable) != "" {
					return fmt.Errorf("%s and %s name different registries: unset one, or give --profile %s or --registry",
						profileVariable, registryVariable, name)
				}
				return nil
			}
			if f.Changed("registry") {
				return fmt.Errorf("--registry is not that of the profile %s: give --profile %[1]s to use its "+
					"credentials there, or name the cluster with --brokers", name)
			}
		}
		if brokers := os.Getenv(BrokersVariable); brokers != "" && brokers != p.Brokers {
			return fmt.Errorf("%s and %s name different clusters: unset one, or give --profile %s or --brokers", profileVariable, BrokersVariable, name)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "note: using the profile %s (%s)\n", name, p.Brokers)
	}
	if f.Changed("user") && o.user != p.User {
		p.Password = ""
		p.PasswordFile = ""
	}
	o.profile = name
	o.password = p.Password
	if !f.Changed("tls") {
		o.tls = p.TLS
	}
	if to := f.Lookup("kerberos"); to != nil && !to.Changed {
		_ = to.Value.Set(strconv.FormatBool(p.Kerberos))
	}
	for flag, value := range profileFlags(&p) {
		if to := f.Lookup(flag); to != nil && !to.Changed {
			_ = to.Value.Set(*value) // strings take any value
		}
	}
	return nil
}

// profileFlags returns the fields of a profile by their flags.
func profileFlags(p *profile.Profile) map[string]*string {
	return map[string]*string{"brokers": &p.Brokers, "certs-dir": &p.CertsDir, "user": &p.User, "password-file": &p.PasswordFile,
		"token-file": &p.TokenFile, "registry": &p.Registry,
		"kerberos-keytab": &p.Keytab, "kerberos-principal": &p.Principal, "kerberos-service": &p.Service}
}

func profileNames(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	names, _ := profile.Names()
	return names, cobra.ShellCompDirectiveNoFileComp
}

func profileCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "profile", Short: "Manage connection profiles: named cluster addresses and credentials"}
	cmd.AddCommand(profileSet(), profileList(), profileUse(),
		&cobra.Command{Use: "delete NAME", Short: "Delete a profile and its tokens", Args: cobra.ExactArgs(1), ValidArgsFunction: profileNames,
			RunE: func(_ *cobra.Command, args []string) error { return profile.Delete(args[0]) }})
	return cmd
}

func profileUse() *cobra.Command {
	var none bool
	cmd := &cobra.Command{Use: "use {NAME | --none}", Short: "Set the default profile", Args: cobra.MaximumNArgs(1), ValidArgsFunction: profileNames,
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
	for _, variable := range []string{profileVariable, BrokersVariable} {
		if os.Getenv(variable) != "" {
			fmt.Fprintf(errs, "note: %s is set, and takes precedence in this shell\n", variable)
		}
	}
}

func profileSet() *cobra.Command {
	cmd := &cobra.Command{Use: "set NAME", Short: "Create or update a profile", Args: cobra.ExactArgs(1), ValidArgsFunction: profileNames,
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
			for flag, value := range profileFlags(&p) {
				if f.Changed(flag) {
					*value, _ = f.GetString(flag)
				}
			}
			if err := setKerberos(&p, f); err != nil {
				return err
			}
			if p.PasswordFile == "-" {
				p.PasswordFile = ""
				if p.Password, err = readPassword("-", cmd.InOrStdin()); err != nil {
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
	addKerberosFlags(f)
	f.Bool("tls", false, tlsUsage)
	f.String("registry", "", "the schema registry's URLs, separated by commas")
	return cmd
}

func profileList() *cobra.Command {
	type row struct {
		Name    string `json:"name"`
		Current bool   `json:"current"`
		profile.Profile
	}
	o := &options{}
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the profiles, without their passwords and tokens", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			names, failed := profile.Names()
			if err := cmp.Or(failed, o.checkOutput()); err != nil {
				return err
			}
			rows, lines, current := []row{}, [][]string{}, cmp.Or(os.Getenv(profileVariable), profile.Current())
			for _, name := range names {
				p, err := profile.Load(name)
				failed, rows = errors.Join(failed, err), append(rows, row{name, name == current, p})
				lines = append(lines, []string{name, fmt.Sprint(name == current), client.OrDash(p.Brokers), client.OrDash(p.User), client.OrDash(p.CertsDir)})
			}
			s := &session{options: o, out: cmd.OutOrStdout()}
			return errors.Join(failed, s.print(rows, func() { s.table("PROFILE CURRENT BROKERS USER CERTS", lines) }))
		}}
	cmd.Flags().StringVarP(&o.output, "output", "o", "table", "output format: table or json")
	return cmd
}
