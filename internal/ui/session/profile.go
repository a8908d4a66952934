package session

import (
	"cmp"
	"fmt"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/ui/profile"
)

// ProfileVariable is the environment variable that chooses a profile for one shell.
const ProfileVariable = "CHRONIK_PROFILE"

// Complete fills in the options from the profile, and chooses the credentials.
func (o *Options) Complete(cmd *cobra.Command) error {
	if err := o.useProfile(cmd); err != nil {
		return err
	}
	return o.chooseCredentials(cmd)
}

// NamesCluster reports whether a flag, a variable or a profile says how to reach a cluster.
func (o *Options) NamesCluster(cmd *cobra.Command) bool {
	named := cmp.Or(o.CertsDir, o.Profile, os.Getenv(BrokersVariable), os.Getenv(ProfileVariable), profile.Current())
	return named != "" || o.TLS || cmd.Flags().Changed("brokers")
}

// useProfile fills the options that no flag has set from a profile, if one applies. A command that names
// brokers gets a profile only by --profile, so that credentials are never sent to another cluster by
// accident.
func (o *Options) useProfile(cmd *cobra.Command) error {
	f := cmd.Flags()
	name := o.Profile
	if name == "" && !f.Changed("brokers") {
		if name = os.Getenv(ProfileVariable); name == "" && os.Getenv(BrokersVariable) == "" {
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
	if o.Profile == "" {
		if registry, _ := f.GetString("registry"); registry != "" && registry != p.Registry {
			if cmd.HasParent() && cmd.Parent().Name() == "schema" { // schema commands connect only to the registry
				if !f.Changed("registry") && os.Getenv(ProfileVariable) != "" {
					return fmt.Errorf("%s and %s name different registries: unset one, or give --profile %s or --registry",
						ProfileVariable, RegistryVariable, name)
				}
				return nil
			}
			if f.Changed("registry") {
				return fmt.Errorf("--registry is not that of the profile %s: give --profile %[1]s to use its "+
					"credentials there, or name the cluster with --brokers", name)
			}
		}
		if brokers := os.Getenv(BrokersVariable); brokers != "" && brokers != p.Brokers {
			return fmt.Errorf("%s and %s name different clusters: unset one, or give --profile %s or --brokers", ProfileVariable, BrokersVariable, name)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "note: using the profile %s (%s)\n", name, p.Brokers)
	}
	if f.Changed("user") && o.User != p.User {
		p.Password = ""
		p.PasswordFile = ""
	}
	o.Profile = name
	o.password = p.Password
	if !f.Changed("tls") {
		o.TLS = p.TLS
	}
	if to := f.Lookup("kerberos"); to != nil && !to.Changed {
		_ = to.Value.Set(strconv.FormatBool(p.Kerberos))
	}
	for flag, value := range ProfileFlags(&p) {
		if to := f.Lookup(flag); to != nil && !to.Changed {
			_ = to.Value.Set(*value) // strings take any value
		}
	}
	return nil
}

// ProfileFlags returns the fields of a profile by their flags.
func ProfileFlags(p *profile.Profile) map[string]*string {
	return map[string]*string{"brokers": &p.Brokers, "certs-dir": &p.CertsDir, "user": &p.User, "password-file": &p.PasswordFile,
		"token-file": &p.TokenFile, "registry": &p.Registry,
		"kerberos-keytab": &p.Keytab, "kerberos-principal": &p.Principal, "kerberos-service": &p.Service}
}

// ProfileNames is the shell completion for the name of a profile.
func ProfileNames(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	names, _ := profile.Names()
	return names, cobra.ShellCompDirectiveNoFileComp
}

// RegistryVariable is the environment variable that gives --registry its default.
const RegistryVariable = "CHRONIK_REGISTRY"
