package session

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	saslplain "github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// BrokersVariable is the environment variable that gives --brokers its default.
const BrokersVariable = "CHRONIK_BROKERS"

// UserVariable and PasswordVariable are the environment variables that give --user and
// --password-file their defaults.
const (
	UserVariable     = "CHRONIK_USER"
	PasswordVariable = "CHRONIK_PASSWORD_FILE"
)

const defaultBrokers = "localhost:9092"

// CertsVariable is the environment variable that gives --certs-dir its default. It is not that of
// the server, so that both can be started in one shell.
const CertsVariable = "CHRONIK_CLIENT_CERTS_DIR"

// TLSUsage is the help text of --tls.
const TLSUsage = "connect with TLS, and trust this machine's CAs; not needed with --certs-dir"

// Options are the flags of every command that connects to a cluster.
type Options struct {
	Brokers         string
	CertsDir        string // implies TLS
	TLS             bool
	User            string // logs in, if it is not empty
	PasswordFile    string // the file with its password
	Profile         string
	password        string // from the profile; PasswordFile takes precedence
	AllowPlain      bool   // PLAIN and tokens are allowed without TLS
	Output          string
	ResponseTimeout time.Duration
	Stderr          func() io.Writer
	// FilePassword is the password that was read from PasswordFile. A command may open several sessions, and the file may be a pipe.
	FilePassword string
	tokenFile    string
	// Token is nil unless the command authenticates with tokenFile or the profile's login.
	Token tokenSource
	// Kerberos is nil unless the command authenticates with it.
	Kerberos *gssapi
}

// AddFlags adds the flags in Options to cmd and its subcommands.
func AddFlags(cmd *cobra.Command, o *Options) *cobra.Command {
	brokers := os.Getenv(BrokersVariable)
	if brokers == "" {
		brokers = defaultBrokers
	}
	o.Stderr = cmd.ErrOrStderr
	f := cmd.PersistentFlags()
	f.StringVarP(&o.Brokers, "brokers", "b", brokers, "bootstrap servers, host:port separated by commas; "+BrokersVariable+" sets the default")
	f.StringVar(&o.CertsDir, "certs-dir", os.Getenv(CertsVariable),
		"connect with TLS: the directory containing ca.crt and, for mTLS, client.crt and client.key (see chronik "+
			"cert client); "+CertsVariable+" sets the default")
	f.StringVar(&o.User, "user", os.Getenv(UserVariable), "the SASL user name; "+UserVariable+" sets the default")
	f.StringVar(&o.PasswordFile, "password-file", os.Getenv(PasswordVariable), "a file whose first line is the user's password; "+
		PasswordVariable+" sets the default")
	f.StringVar(&o.tokenFile, "token-file", os.Getenv(TokenVariable), "a file with an OAuth token, which is read for each authentication; "+
		TokenVariable+" sets the default")
	AddKerberosFlags(f)
	f.BoolVar(&o.TLS, "tls", false, TLSUsage)
	f.BoolVar(&o.AllowPlain, "allow-plain", false, "without TLS, send a token unencrypted, or the password if the listener has no SCRAM")
	f.StringVar(&o.Profile, "profile", "", "use the address and credentials of this profile (see chronik profile); "+ProfileVariable+" sets the default")
	_ = cmd.RegisterFlagCompletionFunc("profile", ProfileNames)
	f.StringVarP(&o.Output, "output", "o", "table", "output format: table or json")
	config.DurationVar(f, &o.ResponseTimeout, "timeout", 15*time.Second, "how long to wait for the cluster to respond")
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// Session is one command's connection to the cluster.
type Session struct {
	*client.Cluster
	*Options
	Dialer *dialer
	Waits  *Waits
	In     io.Reader
	Out    io.Writer
	Errs   io.Writer
	Typed  bool // a person typed the command at a terminal

	noting sync.Mutex // produce reads its input in another goroutine
	told   map[string]bool
}

// Note prints a line to standard error, once.
func (s *Session) Note(text string) {
	s.noting.Lock()
	defer s.noting.Unlock()
	if s.told == nil {
		s.told = map[string]bool{}
	}
	if text != "" && !s.told[text] {
		fmt.Fprintln(s.Errs, "note: "+text)
	}
	s.told[text] = true
}

// CheckOutput validates --output, and converts it to lower case.
func (o *Options) CheckOutput() error {
	o.Output = strings.ToLower(o.Output)
	if o.Output != "table" && o.Output != "json" {
		return fmt.Errorf("--output is table or json, not %q", o.Output)
	}
	return nil
}

// Open checks the options and connects. The context ends with the command's context, at Ctrl-C, and
// after the timeout unless endless is set.
func (o *Options) Open(cmd *cobra.Command, endless bool, opts ...kgo.Opt) (*Session, context.Context, func(), error) {
	if err := cmp.Or(o.CheckOutput(), o.Complete(cmd)); err != nil {
		return nil, nil, nil, err
	}
	seeds := slices.DeleteFunc(config.SplitList(o.Brokers), func(addr string) bool { return addr == "" })
	if len(seeds) == 0 { // the client would choose an address by itself
		return nil, nil, nil, errors.New("--brokers is empty: give the address of a broker, host:port")
	}
	secure, err := o.TLSConfig()
	if err != nil {
		return nil, nil, nil, err
	}
	dialled := &dialer{Secure: secure}
	ctx := cmd.Context()
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	if o.Token != nil { // A refresh does not count towards the cluster's timeout.
		if _, err := o.Token(ctx); err != nil {
			stop()
			return nil, nil, nil, err
		}
	}
	cancel := stop
	if !endless {
		var done context.CancelFunc
		ctx, done = context.WithTimeoutCause(ctx, o.ResponseTimeout, o.unreachable(""))
		cancel = func() { done(); stop() }
	}
	if len(seeds) > 1 {
		seeds = dialled.quickest(ctx, seeds)
	}
	opts = append([]kgo.Opt{kgo.Dialer(dialled.Dial), kgo.SeedBrokers(seeds...), kgo.ClientID(adminapi.CommandLineClient),
		kgo.RetryTimeout(o.ResponseTimeout), kgo.MetadataMinAge(100 * time.Millisecond)}, opts...)
	waits := newWaits()
	opts = append(opts, kgo.WithHooks(waits))
	cl, err := o.logIn(ctx, dialled, cmd.ErrOrStderr(), opts)
	if err != nil {
		cancel()
		return nil, nil, nil, err
	}
	s := &Session{Cluster: &client.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: o.ResponseTimeout}, Options: o,
		Dialer: dialled, Waits: waits, In: cmd.InOrStdin(), Out: cmd.OutOrStdout(), Errs: cmd.ErrOrStderr(),
		Typed: TypedByHand(cmd.InOrStdin())}
	s.Cluster.Note = s.Note
	if err := s.revealNodes(ctx, cmd); err != nil {
		s.Client.Close()
		cancel()
		return nil, nil, nil, err
	}

	if reached, ok := ctx.Value(connectionKey{}).(*connection); ok {
		reached.options = o
	}

	s.Admin.SetTimeoutMillis(int32(o.ResponseTimeout / time.Millisecond))
	if !endless {
		waits.expectBrief()
	}
	quiet := Announce(s.Errs, waits.awaited)
	return s, ctx, func() { quiet(); s.Client.Close(); cancel() }, nil
}

// Connect returns a client that knows the cluster's brokers. d is the dialer in opts.
func (o *Options) Connect(ctx context.Context, d *dialer, errs io.Writer, opts []kgo.Opt) (*kgo.Client, error) {
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, fmt.Errorf("--brokers %q: %w", o.Brokers, err)
	}
	ctx, cancel := context.WithTimeout(ctx, o.ResponseTimeout)
	defer cancel()
	if err := o.reach(ctx, cl, d, errs); err != nil {
		err = o.explain(ctx, err, d) // before Close, which breaks further connections
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// ReadLogin returns the password of --user, if that is given.
func (o *Options) ReadLogin() (password string, err error) {
	switch {
	case o.User == "" && o.PasswordFile == "":
		return "", nil
	case o.PasswordFile == "" && o.password != "":
		return o.password, nil
	case o.User == "" || o.PasswordFile == "":
		return "", errors.New("--user and --password-file must be used together")
	case o.FilePassword == "":
		o.FilePassword, err = ReadPassword(o.PasswordFile, nil)
	}
	return o.FilePassword, err
}

// mechanisms returns the SASL mechanisms in order of preference, and none without credentials. PLAIN without
// TLS needs a flag, because anyone on the network could ask for it and read the password.
func (o *Options) mechanisms() ([]sasl.Mechanism, error) {
	if o.Kerberos != nil {
		return []sasl.Mechanism{o.Kerberos}, o.Kerberos.Check()
	}
	if o.Token != nil {
		return []sasl.Mechanism{bearer{token: o.Token, remote: o.Encrypted() || o.AllowPlain}}, nil
	}
	password, err := o.ReadLogin()
	if err != nil || o.User == "" {
		return nil, err
	}
	login := scram.Auth{User: o.User, Pass: password}
	all := []sasl.Mechanism{login.AsSha512Mechanism(), login.AsSha256Mechanism()}
	if o.Encrypted() || o.AllowPlain {
		all = append(all, saslplain.Auth{User: o.User, Pass: password}.AsMechanism())
	}
	return all, nil
}

// logIn is connect with SASL authentication, if there are credentials. Each mechanism needs its own
// client, because a broker closes the connection after an unsupported one.
func (o *Options) logIn(ctx context.Context, d *dialer, errs io.Writer, opts []kgo.Opt) (*kgo.Client, error) {
	mechanisms, err := o.mechanisms()
	if err != nil {
		return nil, err
	}
	if len(mechanisms) == 0 {
		return o.Connect(ctx, d, errs, opts)
	}
	for _, m := range mechanisms {
		if cl, err := o.Connect(ctx, d, errs, append(opts, kgo.SASL(m))); !errors.Is(err, kerr.UnsupportedSaslMechanism) {
			return cl, err
		}
	}
	if o.Token != nil {
		return nil, fmt.Errorf("%s accepts no tokens: it needs a sasl_ssl:// listener, an identity provider (--oidc-issuer), and OAUTHBEARER in %s",
			o.Brokers, config.SASLMechanisms)
	}
	return nil, fmt.Errorf("%s offers no SCRAM: add SCRAM-SHA-512 to its %s. If it offers PLAIN without TLS, "+
		"--allow-plain sends the password unencrypted", o.Brokers, config.SASLMechanisms)
}

// Run opens a session for a command's work and closes it afterwards.
func (o *Options) Run(work func(ctx context.Context, s *Session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		s, ctx, done, err := o.Open(cmd, false)
		if err != nil {
			return err
		}
		defer done()
		out := &WatchedWriter{Writer: s.Out}
		s.Out = out
		if err = work(ctx, s, args); err == nil {
			err = out.Failed
		}
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return o.unreachable(s.Dialer.String())
		}
		s.NoteMisspelt(ctx, cmd, err)
		return s.WithFullDisks(ctx, err)
	}
}

// WatchedWriter keeps the error of a failed write, so that a command whose output is lost fails.
type WatchedWriter struct {
	io.Writer
	Failed error
}

func (w *WatchedWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	if err != nil {
		w.Failed = err
	}
	return n, err
}

// WithFullDisks adds the nodes with full disks to a refusal of a coordinator. Kafka's protocol has
// no error code with which a coordinator could name a full disk.
func (s *Session) WithFullDisks(ctx context.Context, err error) error {
	if !errors.Is(err, kerr.CoordinatorNotAvailable) {
		return err
	}
	return errors.Join(err, diagnose.FullDisks(context.WithoutCancel(ctx), s.Cluster))
}

// Table prints rows below their column names.
func (s *Session) Table(head string, rows [][]string) {
	w := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.ReplaceAll(head, " ", "\t"))
	for _, r := range rows {
		cells := make([]string, len(r))
		for i, cell := range r {
			cells[i] = printable.Line(cell)
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	w.Flush()
}

// Print prints v as JSON if --output asks for it, and otherwise calls table.
func (s *Session) Print(v any, table func()) error {
	if s.Output != "json" {
		table()
		return nil
	}
	e := json.NewEncoder(s.Out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
