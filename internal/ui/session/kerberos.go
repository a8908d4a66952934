package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/profile"
)

// KerberosFlags are the flags for Kerberos. Each of them selects it.
var KerberosFlags = []string{"kerberos", "kerberos-keytab", "kerberos-principal", "kerberos-service"}

// AddKerberosFlags adds the flags for authentication with Kerberos.
func AddKerberosFlags(f *pflag.FlagSet) {
	f.Bool("kerberos", false, "authenticate with Kerberos, using the tickets of kinit")
	f.String("kerberos-keytab", "", "authenticate with Kerberos, using the keys in this file")
	f.String("kerberos-principal", "", "the Kerberos principal, if the keytab has several")
	f.String("kerberos-service", "", "the brokers' Kerberos service name, if it is not "+config.DefaultKerberosService)
}

// givesKerberos reports whether the command line has a flag for Kerberos.
func givesKerberos(f *pflag.FlagSet) bool { return slices.ContainsFunc(KerberosFlags, f.Changed) }

// givesOtherCredentials reports whether the command line names a user or a token file.
func givesOtherCredentials(f *pflag.FlagSet) bool {
	return slices.ContainsFunc([]string{"user", "token-file"}, func(name string) bool {
		return f.Changed(name) && f.Lookup(name).Value.String() != ""
	})
}

var errKerberosAndOther = errors.New("give only one of Kerberos, --user and --token-file")

// SetKerberos leaves a profile with one kind of credentials, after chronik profile set has copied its flags.
func SetKerberos(p *profile.Profile, f *pflag.FlagSet) error {
	_, selected := kerberosConfig(f)
	switch {
	case selected && givesOtherCredentials(f):
		return errKerberosAndOther
	case selected:
		p.Kerberos = true
		p.User = ""
		p.Password = ""
		p.PasswordFile = ""
		p.TokenFile = ""
	case f.Changed("kerberos") || givesOtherCredentials(f):
		p.ClearKerberos()
	}
	return nil
}

// kerberosConfig returns what the flags, or the profile behind them, say about Kerberos.
func kerberosConfig(f *pflag.FlagSet) (cfg kerberos.ClientConfig, selected bool) {
	cfg.Keytab, _ = f.GetString("kerberos-keytab")
	cfg.Principal, _ = f.GetString("kerberos-principal")
	cfg.Service, _ = f.GetString("kerberos-service")

	on, _ := f.GetBool("kerberos")
	if f.Changed("kerberos") {
		return cfg, on
	}
	return cfg, on || cfg != kerberos.ClientConfig{}
}

// chooseKerberos sets o.kerberos if the command authenticates with it. Flags override variables and the profile.
func (o *Options) chooseKerberos(cmd *cobra.Command) error {
	f := cmd.Flags()
	cfg, selected := kerberosConfig(f)
	switch {
	case selected && givesKerberos(f) && givesOtherCredentials(f):
		return errKerberosAndOther
	case !selected || givesOtherCredentials(f) || o.Kerberos != nil:
		return nil
	}

	o.User = ""
	o.PasswordFile = ""
	o.tokenFile = ""
	o.Kerberos = &gssapi{Client: kerberos.NewClient(cfg), errs: cmd.ErrOrStderr()}
	return nil
}

// gssapi is the SASL mechanism for Kerberos. It lets a running command outlast a stopped KDC or an expired credential cache.
type gssapi struct {
	*kerberos.Client
	errs io.Writer
	// healthy says that the last login got a ticket. The caller reports a failure of the first one.
	healthy atomic.Bool
}

// Authenticate implements sasl.Mechanism.
func (g *gssapi) Authenticate(ctx context.Context, addr string) (sasl.Session, []byte, error) {
	session, token, err := g.Client.Authenticate(ctx, addr)
	wasHealthy := g.healthy.Swap(err == nil)
	if err == nil {
		return session, token, nil
	}

	if wasHealthy && ctx.Err() == nil {
		fmt.Fprintf(g.errs, "waiting for a Kerberos ticket (%v)\n", err)
	}
	return nil, nil, tokenUnavailable{err}
}

// explainKerberos returns the reason for a failed login with Kerberos, or nil if err has another cause.
func (o *Options) explainKerberos(err error) error {
	if unavailable, ok := errors.AsType[tokenUnavailable](err); ok {
		return fmt.Errorf("authentication failed: %w", unavailable.error)
	}

	switch {
	case errors.Is(err, kerr.UnsupportedSaslMechanism), errors.Is(err, kerr.IllegalSaslState):
		return fmt.Errorf("%s does not offer Kerberos: it needs a SASL listener, --kerberos-keytab, and %s in %s",
			o.Brokers, config.GSSAPI, config.SASLMechanisms)
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return fmt.Errorf("%s rejects the Kerberos ticket: %w", o.Brokers, err)
	}
	return nil
}
