package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/profile"
	"github.com/chronik-go/chronik/internal/ui/session"
	"github.com/chronik-go/chronik/internal/ui/sso"
)

// loggingIn has the flags of chronik login, and the profile and the login that it will store.
type loggingIn struct {
	session.Options
	registry, caFile, clientSecretFile string
	flow, redirectURI                  string

	saved profile.Profile
	login sso.Login
}

func loginCommand() *cobra.Command {
	l := &loggingIn{Options: session.Options{Output: "table"}}
	cmd := &cobra.Command{Use: "login [CONSOLE-URL]", Short: "Log in with single sign-on (OIDC)", Args: cobra.MaximumNArgs(1),
		Long: "Log in at the cluster's identity provider. The command prints an address and a code, which you confirm in a browser on any " +
			"machine. With --flow browser, you log in with a browser on this machine instead. " +
			"The command stores the login in a profile, and makes that the default. Without an address, it repeats the profile's last login.",
		Example: "  chronik login https://chronik.example.com\n  chronik whoami",
		RunE:    func(cmd *cobra.Command, args []string) error { return l.run(cmd, cmp.Or(args...)) }}
	profileFlag(cmd, &l.Profile, "the profile to create or update; default: named after the console's host")
	f := cmd.Flags()
	f.StringVarP(&l.Brokers, "brokers", "b", "", "bootstrap servers, host:port separated by commas; default: the profile's, or those that the console names")
	f.StringVar(&l.CertsDir, "certs-dir", "", "the directory of ca.crt, if the cluster has a private CA; default: the profile's, or "+session.CertsVariable)
	f.BoolVar(&l.TLS, "tls", false, "connect to the brokers with TLS; default: as the console says")
	f.BoolVar(&l.AllowPlain, "allow-plain", false, "send the token unencrypted if the listener has no TLS")
	f.StringVar(&l.registry, "registry", "", "the schema registry's URLs, separated by commas")
	f.StringVar(&l.caFile, "oidc-ca-file", "", "the CA certificates of the identity provider, if this machine does not trust them")
	f.StringVar(&l.clientSecretFile, "client-secret-file", "", "a file whose first line is the OIDC client's secret, if the identity provider requires one")
	f.StringVar(&l.flow, "flow", "", "device, or browser for the authorization code flow on loopback; "+
		"default: the last login's, or device if the provider has it")
	f.StringVar(&l.redirectURI, "redirect-uri", "", "the browser flow's redirect URI, which gets a free port if it has none; default: the last login's, or "+
		sso.DefaultRedirectURI)
	config.DurationVar(f, &l.ResponseTimeout, "timeout", 15*time.Second, "how long to wait for the cluster to respond")
	return cmd
}

func profileFlag(cmd *cobra.Command, name *string, usage string) {
	cmd.Flags().StringVar(name, "profile", "", usage)
	_ = cmd.RegisterFlagCompletionFunc("profile", session.ProfileNames)
}

// loginProfile returns the named profile, or else the default profile, if chronik login has set it up.
func loginProfile(name string) (string, error) {
	name = cmp.Or(name, os.Getenv(session.ProfileVariable), profile.Current())
	if !profile.HasLogin(name) {
		return "", errors.New("there is no login: run chronik login with the console's address, or choose another --profile")
	}
	return name, nil
}

func (l *loggingIn) run(cmd *cobra.Command, console string) (err error) {
	ctx, errs := cmd.Context(), cmd.ErrOrStderr()
	if l.flow != "" && l.flow != sso.DeviceFlow && l.flow != sso.BrowserFlow {
		return errors.New("--flow must be device or browser")
	}

	if err := l.load(ctx, console); err != nil {
		return err
	}
	if err := l.configure(cmd); err != nil {
		return err
	}
	l.login.Tokens, err = l.login.Provider.Authorize(ctx, func(address, code string) { promptForLogin(errs, address, code) })
	if err != nil {
		return err
	}
	if err := l.store(ctx); err != nil {
		return err
	}

	if missed := l.login.Tokens.Missed; missed != nil {
		fmt.Fprintf(errs, "note: %v\n", missed)
	}
	if l.login.Tokens.Refresh == "" {
		fmt.Fprintf(errs, "note: the login ends at %s, because the identity provider sent no refresh token; the nodes' --oidc-scopes may need offline_access\n",
			l.login.Tokens.Expires.Format(time.DateTime))
	}
	s, ctx, done, err := l.Open(cmd, false)
	if err != nil {
		return fmt.Errorf("the login is stored in the profile %s, but does not work yet: %w", l.Profile, err)
	}
	defer done()
	if caller, err := s.WhoAmI(ctx); err == nil && caller.GroupsClaim != "" {
		s.Note(groupsNote(caller))
	}
	if err := profile.Use(l.Profile); err != nil {
		return err
	}
	fmt.Fprintf(errs, "logged in to %s; the default profile is now %s\n", l.Brokers, l.Profile)
	if os.Getenv(session.ProfileVariable) != l.Profile {
		noteOverridingVariables(errs)
	}
	return nil
}

var notInProfileName = regexp.MustCompile(`[^\w.]+`)

// load chooses the profile, and reads it and its last login if they exist. console may be empty.
func (l *loggingIn) load(ctx context.Context, console string) (err error) {
	if console != "" {
		u, err := sso.ConsoleURL(console)
		if err != nil {
			return err
		}
		console = u.String()
		name := strings.Trim(notInProfileName.ReplaceAllString(u.Host+u.Path, "-"), "-")
		l.Profile = cmp.Or(l.Profile, os.Getenv(session.ProfileVariable), name[:min(len(name), profile.MaxName)])
	} else if l.Profile, err = loginProfile(l.Profile); err != nil {
		return err
	}
	if l.saved, err = profile.Load(l.Profile); err != nil && !errors.Is(err, profile.ErrUnknown) {
		return err
	}
	if l.saved.User != "" || l.saved.TokenFile != "" || l.saved.Kerberos {
		return fmt.Errorf("the profile %s has other credentials: choose another name with --profile", l.Profile)
	}
	if !profile.HasLogin(l.Profile) {
		l.login.Cluster.Console = console
		return nil
	}
	if l.login, err = sso.Load(ctx, l.Profile); err != nil {
		return err
	}
	if console != "" && console != l.login.Cluster.Console {
		return fmt.Errorf("the profile %s is for %s: choose another name with --profile, or delete that profile", l.Profile, l.login.Cluster.Console)
	}
	return nil
}

// configure completes the profile and the login from the flags and from the console's response.
func (l *loggingIn) configure(cmd *cobra.Command) error {
	l.CertsDir = cmp.Or(l.CertsDir, l.saved.CertsDir, config.ExpandHome(os.Getenv(session.CertsVariable)))
	secure, err := l.TLSConfig()
	if err != nil {
		return err
	}
	var clusterCA *x509.CertPool
	if secure != nil {
		clusterCA = secure.RootCAs
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), l.ResponseTimeout)
	defer cancel()
	offer, err := sso.AskConsole(ctx, l.login.Cluster.Console, clusterCA)
	if err != nil {
		return err
	}
	if !cmd.Flags().Changed("tls") {
		l.TLS = offer.TLS || l.saved.TLS
	}
	l.saved = profile.Profile{
		Brokers:  cmp.Or(l.Brokers, l.saved.Brokers, strings.Join(offer.Brokers, ",")),
		Registry: cmp.Or(l.registry, l.saved.Registry),
		CertsDir: l.CertsDir,
		TLS:      l.TLS && l.CertsDir == "",
	}
	if l.saved.Brokers == "" {
		return errors.New("the console names no listener that accepts tokens: add a sasl_ssl:// listener to the nodes, or give --brokers")
	}
	return l.chooseProvider(sso.Provider{Issuer: offer.Issuer, ClientID: offer.ClientID, Scopes: offer.Scopes, Claims: offer.Claims})
}

// chooseProvider adds the client secret, the CA and the flow. Those of the last login are reused only for the same client.
func (l *loggingIn) chooseProvider(p sso.Provider) (err error) {
	if last := l.login.Provider; last.Issuer == p.Issuer && last.ClientID == p.ClientID {
		p.ClientSecret = last.ClientSecret
		p.CAFile = last.CAFile
		p.Flow = last.Flow
		p.RedirectURI = last.RedirectURI
	}

	if l.redirectURI != "" {
		p.RedirectURI = l.redirectURI
		p.Flow = sso.BrowserFlow
	}
	p.Flow = cmp.Or(l.flow, p.Flow)

	if l.caFile != "" {
		if p.CAFile, err = filepath.Abs(l.caFile); err != nil {
			return err
		}
	}
	if l.clientSecretFile != "" {
		if p.ClientSecret, err = session.ReadPassword(l.clientSecretFile, nil); err != nil {
			return fmt.Errorf("--client-secret-file: %w", err)
		}
	}
	l.login.Provider = p
	return nil
}

func (l *loggingIn) store(ctx context.Context) error {
	if err := profile.Save(l.Profile, l.saved); err != nil {
		return err
	}
	l.login.Cluster.Brokers = l.saved.Brokers
	l.login.Cluster.Registry = l.saved.Registry
	return sso.Save(ctx, l.Profile, l.login)
}

// onLogin makes cmd do its work with the name of a profile that has a login.
func onLogin(cmd *cobra.Command, work func(cmd *cobra.Command, name string) error) *cobra.Command {
	var chosen string
	profileFlag(cmd, &chosen, "the profile with the login; default: "+session.ProfileVariable+", or the default profile")
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		name, err := loginProfile(chosen)
		if err != nil {
			return err
		}
		return work(cmd, name)
	}
	return cmd
}

func logoutCommand() *cobra.Command {
	return onLogin(&cobra.Command{Use: "logout", Short: "Delete a login's tokens, and revoke its refresh token"}, logOut)
}

func logOut(cmd *cobra.Command, name string) error {
	before, err := sso.Forget(cmd.Context(), name)
	if err != nil {
		return err
	}
	if err := before.Provider.Revoke(cmd.Context(), before.Tokens); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: the refresh token is deleted, but not revoked: %v\n", err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "logged out of %s\n", before.Cluster.Console)
	return nil
}

func tokenCommand() *cobra.Command {
	return onLogin(&cobra.Command{Use: "token", Short: "Print a login's token for scripts and other Kafka clients",
		Long:    "Print the ID token of chronik login, which is refreshed first if half of its lifetime is over. Treat it like a password.",
		Example: `  curl -H "Authorization: Bearer $(chronik token)" -H 'Accept: application/json' https://chronik.example.com/topics`}, printToken)
}

func printToken(cmd *cobra.Command, name string) error {
	l, err := sso.Fresh(cmd.Context(), name)
	if err == nil {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), l.Tokens.ID)
	}
	return err
}
