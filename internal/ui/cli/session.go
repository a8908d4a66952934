package cli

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

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/client"
	"github.com/chronik-go/chronik/internal/ui/diagnose"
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

// certsVariable is the environment variable that gives --certs-dir its default. It is not that of
// the server, so that both can be started in one shell.
const certsVariable = "CHRONIK_CLIENT_CERTS_DIR"

const tlsUsage = "connect with TLS, and trust this machine's CAs; not needed with --certs-dir"

// options are the flags that every command has.
type options struct {
	brokers  string
	certs    string // implies tls
	tls      bool
	user     string // logs in, if it is not empty
	secret   string // the file with its password
	profile  string
	password string // from the profile; secret takes precedence
	plain    bool   // PLAIN and tokens are allowed without TLS
	output   string
	timeout  time.Duration
	stderr   func() io.Writer
	// filePassword is the password that was read from secret. A command may open several sessions, and the file may be a pipe.
	filePassword string
	tokenFile    string
	// token is nil unless the command authenticates with tokenFile or the profile's login.
	token tokenSource
	// kerberos is nil unless the command authenticates with it.
	kerberos *gssapi
}

// connected adds the flags in options to cmd and its subcommands.
func connected(cmd *cobra.Command, o *options) *cobra.Command {
	brokers := os.Getenv(BrokersVariable)
	if brokers == "" {
		brokers = defaultBrokers
	}
	o.stderr = cmd.ErrOrStderr
	f := cmd.PersistentFlags()
	f.StringVarP(&o.brokers, "brokers", "b", brokers, "bootstrap servers, host:port separated by commas; "+BrokersVariable+" sets the default")
	f.StringVar(&o.certs, "certs-dir", os.Getenv(certsVariable),
		"connect with TLS: the directory containing ca.crt and, for mTLS, client.crt and client.key (see chronik "+
			"cert client); "+certsVariable+" sets the default")
	f.StringVar(&o.user, "user", os.Getenv(UserVariable), "the SASL user name; "+UserVariable+" sets the default")
	f.StringVar(&o.secret, "password-file", os.Getenv(PasswordVariable), "a file whose first line is the user's password; "+
		PasswordVariable+" sets the default")
	f.StringVar(&o.tokenFile, "token-file", os.Getenv(tokenVariable), "a file with an OAuth token, which is read for each authentication; "+
		tokenVariable+" sets the default")
	addKerberosFlags(f)
	f.BoolVar(&o.tls, "tls", false, tlsUsage)
	f.BoolVar(&o.plain, "allow-plain", false, "without TLS, send a token unencrypted, or the password if the listener has no SCRAM")
	f.StringVar(&o.profile, "profile", "", "use the address and credentials of this profile (see chronik profile); "+profileVariable+" sets the default")
	_ = cmd.RegisterFlagCompletionFunc("profile", profileNames)
	f.StringVarP(&o.output, "output", "o", "table", "output format: table or json")
	config.DurationVar(f, &o.timeout, "timeout", 15*time.Second, "how long to wait for the cluster to respond")
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// session is one command's connection to the cluster.
type session struct {
	*client.Cluster
	*options
	dialer *dialer
	waits  *waits
	in     io.Reader
	out    io.Writer
	errs   io.Writer
	typed  bool // a person typed the command at a terminal

	noting sync.Mutex // produce reads its input in another goroutine
	told   map[string]bool
}

// note prints a line to standard error, once.
func (s *session) note(text string) {
	s.noting.Lock()
	defer s.noting.Unlock()
	if s.told == nil {
		s.told = map[string]bool{}
	}
	if text != "" && !s.told[text] {
		fmt.Fprintln(s.errs, "note: "+text)
	}
	s.told[text] = true
}

func (o *options) checkOutput() error {
	o.output = strings.ToLower(o.output)
	if o.output != "table" && o.output != "json" {
		return fmt.Errorf("--output is table or json, not %q", o.output)
	}
	return nil
}

// open checks the options and connects. The context ends with the command's context, at Ctrl-C, and
// after the timeout unless endless is set.
func (o *options) open(cmd *cobra.Command, endless bool, opts ...kgo.Opt) (*session, context.Context, func(), error) {
	if err := cmp.Or(o.checkOutput(), o.resolve(cmd)); err != nil {
		return nil, nil, nil, err
	}
	seeds := slices.DeleteFunc(config.SplitList(o.brokers), func(addr string) bool { return addr == "" })
	if len(seeds) == 0 { // the client would choose an address by itself
		return nil, nil, nil, errors.New("--brokers is empty: give the address of a broker, host:port")
	}
	secure, err := o.tlsConfig()
	if err != nil {
		return nil, nil, nil, err
	}
	dialled := &dialer{secure: secure}
	ctx := cmd.Context()
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	if o.token != nil { // A refresh does not count towards the cluster's timeout.
		if _, err := o.token(ctx); err != nil {
			stop()
			return nil, nil, nil, err
		}
	}
	cancel := stop
	if !endless {
		var done context.CancelFunc
		ctx, done = context.WithTimeoutCause(ctx, o.timeout, o.unreachable(""))
		cancel = func() { done(); stop() }
	}
	if len(seeds) > 1 {
		seeds = dialled.quickest(ctx, seeds)
	}
	opts = append([]kgo.Opt{kgo.Dialer(dialled.dial), kgo.SeedBrokers(seeds...), kgo.ClientID(adminapi.CommandLineClient),
		kgo.RetryTimeout(o.timeout), kgo.MetadataMinAge(100 * time.Millisecond)}, opts...)
	waits := newWaits()
	opts = append(opts, kgo.WithHooks(waits))
	cl, err := o.logIn(ctx, dialled, cmd.ErrOrStderr(), opts)
	if err != nil {
		cancel()
		return nil, nil, nil, err
	}
	s := &session{Cluster: &client.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: o.timeout}, options: o,
		dialer: dialled, waits: waits, in: cmd.InOrStdin(), out: cmd.OutOrStdout(), errs: cmd.ErrOrStderr(),
		typed: typedByHand(cmd.InOrStdin())}
	s.Note = s.note
	if err := s.revealNodes(ctx, cmd); err != nil {
		s.Client.Close()
		cancel()
		return nil, nil, nil, err
	}

	if reached, ok := ctx.Value(connectionKey{}).(*connection); ok {
		reached.options = o
	}

	s.Admin.SetTimeoutMillis(int32(o.timeout / time.Millisecond))
	if !endless {
		waits.expectBrief()
	}
	quiet := announce(s.errs, waits.awaited)
	return s, ctx, func() { quiet(); s.Client.Close(); cancel() }, nil
}

// connect returns a client that knows the cluster's brokers. d is the dialer in opts.
func (o *options) connect(ctx context.Context, d *dialer, errs io.Writer, opts []kgo.Opt) (*kgo.Client, error) {
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, fmt.Errorf("--brokers %q: %w", o.brokers, err)
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	if err := o.reach(ctx, cl, d, errs); err != nil {
		err = o.explain(ctx, err, d) // before Close, which breaks further connections
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// readLogin returns the password of --user, if that is given.
func (o *options) readLogin() (password string, err error) {
	switch {
	case o.user == "" && o.secret == "":
		return "", nil
	case o.secret == "" && o.password != "":
		return o.password, nil
	case o.user == "" || o.secret == "":
		return "", errors.New("--user and --password-file must be used together")
	case o.filePassword == "":
		o.filePassword, err = readPassword(o.secret, nil)
	}
	return o.filePassword, err
}

// mechanisms returns the SASL mechanisms in order of preference, and none without credentials. PLAIN without
// TLS needs a flag, because anyone on the network could ask for it and read the password.
func (o *options) mechanisms() ([]sasl.Mechanism, error) {
	if o.kerberos != nil {
		return []sasl.Mechanism{o.kerberos}, o.kerberos.Check()
	}
	if o.token != nil {
		return []sasl.Mechanism{bearer{token: o.token, remote: o.encrypted() || o.plain}}, nil
	}
	password, err := o.readLogin()
	if err != nil || o.user == "" {
		return nil, err
	}
	login := scram.Auth{User: o.user, Pass: password}
	all := []sasl.Mechanism{login.AsSha512Mechanism(), login.AsSha256Mechanism()}
	if o.encrypted() || o.plain {
		all = append(all, saslplain.Auth{User: o.user, Pass: password}.AsMechanism())
	}
	return all, nil
}

// logIn is connect with SASL authentication, if there are credentials. Each mechanism needs its own
// client, because a broker closes the connection after an unsupported one.
func (o *options) logIn(ctx context.Context, d *dialer, errs io.Writer, opts []kgo.Opt) (*kgo.Client, error) {
	mechanisms, err := o.mechanisms()
	if err != nil {
		return nil, err
	}
	if len(mechanisms) == 0 {
		return o.connect(ctx, d, errs, opts)
	}
	for _, m := range mechanisms {
		if cl, err := o.connect(ctx, d, errs, append(opts, kgo.SASL(m))); !errors.Is(err, kerr.UnsupportedSaslMechanism) {
			return cl, err
		}
	}
	if o.token != nil {
		return nil, fmt.Errorf("%s accepts no tokens: it needs a sasl_ssl:// listener, an identity provider (--oidc-issuer), and OAUTHBEARER in %s",
			o.brokers, config.SASLMechanisms)
	}
	return nil, fmt.Errorf("%s offers no SCRAM: add SCRAM-SHA-512 to its %s. If it offers PLAIN without TLS, "+
		"--allow-plain sends the password unencrypted", o.brokers, config.SASLMechanisms)
}

// run opens a session for a command's work and closes it afterwards.
func (o *options) run(work func(ctx context.Context, s *session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		s, ctx, done, err := o.open(cmd, false)
		if err != nil {
			return err
		}
		defer done()
		out := &watchedWriter{Writer: s.out}
		s.out = out
		if err = work(ctx, s, args); err == nil {
			err = out.failed
		}
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return o.unreachable(s.dialer.String())
		}
		s.noteMisspelt(ctx, cmd, err)
		return s.withFullDisks(ctx, err)
	}
}

// watchedWriter keeps the error of a failed write, so that a command whose output is lost fails.
type watchedWriter struct {
	io.Writer
	failed error
}

func (w *watchedWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	if err != nil {
		w.failed = err
	}
	return n, err
}

// withFullDisks adds the nodes with full disks to a refusal of a coordinator. Kafka's protocol has
// no error code with which a coordinator could name a full disk.
func (s *session) withFullDisks(ctx context.Context, err error) error {
	if !errors.Is(err, kerr.CoordinatorNotAvailable) {
		return err
	}
	return errors.Join(err, diagnose.FullDisks(context.WithoutCancel(ctx), s.Cluster))
}

// table prints rows below their column names.
func (s *session) table(head string, rows [][]string) {
	w := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.ReplaceAll(head, " ", "\t"))
	for _, r := range rows {
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
	w.Flush()
}

// print prints v as JSON if --output asks for it, and otherwise calls table.
func (s *session) print(v any, table func()) error {
	if s.output != "json" {
		table()
		return nil
	}
	e := json.NewEncoder(s.out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
