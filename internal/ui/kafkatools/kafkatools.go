// Package kafkatools emulates the Kafka command-line tools that containers use for health checks, topic setup and
// Kafka's quickstart. The image chronik:VERSION-kafka links their names to chronik. An unsupported option is an error
// that names the chronik command to use. testdata has the output of Kafka's own tools, which these must match.
package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/link/dial"
)

// apiTimeout is Kafka's default.api.timeout.ms. Scripts rely on the tools waiting this long for a broker.
const apiTimeout = time.Minute

type tool struct {
	// define defines the tool's own flags, and returns the function that runs it.
	define func(*invocation) func(context.Context) error
	// instead names the commands for what the tool does not support.
	instead string
}

var tools = map[string]tool{
	"kafka-topics":              {topics, "chronik topic or chronik reassign"},
	"kafka-configs":             {configs, "chronik config, chronik topic alter, chronik quota or chronik user"},
	"kafka-console-producer":    {consoleProducer, "chronik produce"},
	"kafka-console-consumer":    {consoleConsumer, "chronik consume"},
	"kafka-consumer-groups":     {groups, "chronik group"},
	"kafka-broker-api-versions": {apiVersions, "chronik cluster"},
	"kafka-cluster":             {clusterID, "chronik cluster"},
	"kafka-metadata-quorum":     {quorum, "chronik cluster"},
	"cub":                       {kafkaReady, "chronik ready"},
}

// errUnsupported makes Main name the command to use instead.
var errUnsupported = errors.New("not supported by Chronik's minimal version of the tool")

// Has reports whether a program's name, with or without .sh, is that of a tool.
func Has(name string) bool { return tools[strings.TrimSuffix(name, ".sh")].define != nil }

// invocation is one run of a tool. Cluster is set by connect.
type invocation struct {
	*client.Cluster
	flags     *pflag.FlagSet
	input     io.Reader
	out, errs io.Writer
	servers   string
	// settings has the client properties: those in the file configFile, and the pairs in overrides.
	settings   properties
	configFile string
	overrides  []string
}

// Main runs a tool for which Has is true, and returns its exit code.
func Main(name string, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	chosen := tools[strings.TrimSuffix(name, ".sh")]
	in := &invocation{
		flags: pflag.NewFlagSet(name, pflag.ContinueOnError),
		input: stdin,
		out:   printable.NewWriter(stdout),
		errs:  printable.NewWriter(stderr),
	}
	err := in.run(chosen, args)
	if in.Cluster != nil {
		in.Client.Close()
	}
	if stopped, ok := errors.AsType[signalled](err); ok {
		return 128 + int(stopped)
	}
	if err == nil || errors.Is(err, pflag.ErrHelp) {
		return 0
	}
	if errors.Is(err, errUnsupported) {
		err = fmt.Errorf("%w: use %s, or see --help", err, chosen.instead)
	}
	in.note(err.Error())
	return 1
}

func (in *invocation) run(chosen tool, args []string) error {
	in.flags.SetOutput(in.errs)
	in.flags.StringVarP(&in.servers, "bootstrap-server", "b", "", "the brokers, as host:port")
	in.flags.StringVarP(&in.configFile, "command-config", "c", "", "a client properties file, for TLS and SASL")
	work := chosen.define(in)
	err := in.flags.Parse(normalized(in.flags, args))
	if _, unknown := errors.AsType[*pflag.NotExistError](err); unknown {
		return fmt.Errorf("%w; it is %w", err, errUnsupported)
	}
	if err != nil {
		return err
	}
	if in.settings, err = readProperties(in.configFile, in.overrides); err != nil {
		return fmt.Errorf("--command-config: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), apiTimeout)
	defer cancel()
	return work(ctx)
}

// note prints a line to standard error.
func (in *invocation) note(text string) { fmt.Fprintf(in.errs, "%s: %s\n", in.flags.Name(), text) }

// signalled says that a signal has ended a tool in order. As for Java, the exit code is 128 plus its number.
type signalled syscall.Signal

func (s signalled) Error() string { return syscall.Signal(s).String() }

// untilSignal runs work without a deadline. The first SIGINT or SIGTERM ends its context, and the second one the process.
func untilSignal(work func(context.Context) error) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	select {
	case err := <-done:
		return err
	case received := <-signals:
		signal.Stop(signals)
		cancel()
		return cmp.Or(<-done, error(signalled(received.(syscall.Signal))))
	}
}

// normalized rewrites two forms that only Kafka's parser takes: -list for --list, and an optional value in the next argument.
func normalized(flags *pflag.FlagSet, args []string) (out []string) {
	takesValue := false
	for _, arg := range args {
		if name, _, _ := strings.Cut(arg, "="); strings.HasPrefix(name, "-") && flags.Lookup(name[1:]) != nil {
			arg = "-" + arg
		}
		if takesValue && !strings.HasPrefix(arg, "-") {
			out[len(out)-1] += "=" + arg
		} else {
			out = append(out, arg)
		}
		name, isFlag := strings.CutPrefix(arg, "--")
		flag := flags.Lookup(name)
		takesValue = isFlag && flag != nil && flag.NoOptDefVal != "" && flag.Value.Type() != "bool"
	}
	return out
}

var listenerName = regexp.MustCompile(`[\w-]+://`)

// newClient returns a client that the caller closes. id is the default of client.id.
func (in *invocation) newClient(id string, options ...kgo.Opt) (*kgo.Client, error) {
	servers := config.SplitList(listenerName.ReplaceAllString(in.servers, ""))
	if len(servers) == 0 {
		return nil, errors.New("--bootstrap-server is missing")
	}
	for i, server := range servers {
		if strings.HasPrefix(server, ":") {
			servers[i] = "localhost" + server
		}
	}
	in.settings["bootstrap.servers"] = strings.Join(servers, ",")
	secure, login, err := dial.Security(in.settings)
	if err != nil {
		return nil, err
	}
	options = append(options, kgo.SeedBrokers(servers...), kgo.DialTLSConfig(secure), kgo.MetadataMinAge(pause),
		kgo.ClientID(cmp.Or(in.settings["client.id"], id)), kgo.DisableClientMetrics())
	if login != nil {
		options = append(options, kgo.SASL(login))
	}
	return kgo.NewClient(options...)
}

// pause is the time between two attempts to reach a broker.
const pause = 200 * time.Millisecond

// connect waits until the cluster has the given number of brokers, and returns them.
func (in *invocation) connect(ctx context.Context, brokers int) (kadm.Metadata, error) {
	cl, err := in.newClient("adminclient-1")
	if err != nil {
		return kadm.Metadata{}, err
	}
	in.Cluster = &client.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: apiTimeout, Note: func(string) {}}
	defer in.noteIfSlow("waiting for the brokers at " + in.servers)()
	var reason error
	for {
		switch cluster, err := in.Admin.BrokerMetadata(ctx); {
		case err == nil && len(cluster.Brokers) >= brokers, errors.Is(err, kerr.SaslAuthenticationFailed):
			return cluster, err
		case err == nil:
			reason = fmt.Errorf("%d of %d brokers are up", len(cluster.Brokers), brokers)
		case reason != nil && ctx.Err() != nil: // The earlier reason says more than the timeout.
		case errors.Is(err, syscall.ECONNREFUSED), errors.As(err, new(*net.DNSError)):
			reason = err
		default:
			reason = fmt.Errorf("%w (a listener with TLS or SASL needs --command-config)", err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return kadm.Metadata{}, fmt.Errorf("timed out waiting for %s: %w", in.servers, reason)
		}
	}
}

// silentTime is how long a tool waits before it says what for.
const silentTime = 3 * time.Second

// noteIfSlow prints text after silentTime, unless done is called first.
func (in *invocation) noteIfSlow(text string) (done func()) {
	printed := make(chan struct{})
	timer := time.AfterFunc(silentTime, func() {
		in.note(text)
		close(printed)
	})
	return func() {
		if !timer.Stop() {
			<-printed
		}
	}
}

// noteIfMissing warns of a topic that does not exist, which may be misspelt. It returns the partition count, or 0 if that is unknown.
// creates says whether the tool asks the cluster to create missing topics.
func (in *invocation) noteIfMissing(ctx context.Context, name string, creates bool) (partitions int) {
	topic, err := in.Topic(ctx, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		in.note("topic " + name + " does not exist yet; " + in.withoutTopic(ctx, creates))
	}
	return topic.Partitions
}

// withoutTopic says what happens about a missing topic. The user may lack the permission to find that out.
func (in *invocation) withoutTopic(ctx context.Context, creates bool) string {
	const waits = "it will not be created automatically, so the tool waits for it"
	const unknown = "unless the cluster creates topics automatically, the tool waits for it"
	if !creates {
		return waits
	}
	brokers, err := in.Admin.ListBrokers(ctx)
	if err != nil || len(brokers) == 0 {
		return unknown
	}
	described, err := in.Admin.DescribeBrokerConfigs(ctx, brokers[0].NodeID)
	if err != nil || len(described) == 0 {
		return unknown
	}
	for _, c := range described[0].Configs {
		switch {
		case c.Key != "auto.create.topics.enable":
		case c.MaybeValue() == "true":
			return "it will be created with the cluster's defaults"
		default:
			return waits
		}
	}
	return unknown
}
