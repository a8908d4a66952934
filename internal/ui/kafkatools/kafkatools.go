// Package kafkatools emulates the Kafka command-line tools that containers use for health checks and topic
// setup. The image chronik:VERSION-kafka links their names to chronik. An unsupported option is an error.
package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/link/dial"
	"github.com/chronik-go/chronik/internal/ui/client"
)

// apiTimeout is Kafka's default.api.timeout.ms. Scripts rely on the tools waiting this long for a broker.
const apiTimeout = time.Minute

// A tool defines its own flags, and returns the function that runs it.
type tool func(*invocation) func(context.Context) error

var tools = map[string]tool{
	"kafka-topics":              topics,
	"kafka-configs":             configs,
	"kafka-broker-api-versions": apiVersions,
	"kafka-cluster":             clusterID,
	"kafka-metadata-quorum":     quorum,
	"kafka-consumer-groups":     groups,
	"cub":                       kafkaReady,
}

// Has reports whether a program's name, with or without .sh, is that of a tool.
func Has(name string) bool { return tools[strings.TrimSuffix(name, ".sh")] != nil }

// invocation is one run of a tool. Cluster is set by connect.
type invocation struct {
	*client.Cluster
	flags      *pflag.FlagSet
	out        io.Writer
	servers    string
	properties string
}

// Main runs a tool for which Has is true, and returns its exit code.
func Main(name string, args []string, stdout, stderr io.Writer) int {
	in := &invocation{flags: pflag.NewFlagSet(name, pflag.ContinueOnError), out: stdout}
	in.flags.SetOutput(stderr)
	in.flags.StringVarP(&in.servers, "bootstrap-server", "b", "", "the brokers, as host:port")
	in.flags.StringVarP(&in.properties, "command-config", "c", "", "a client properties file, for TLS and SASL")
	work := tools[strings.TrimSuffix(name, ".sh")](in)
	err := in.flags.Parse(withTwoDashes(in.flags, args))
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), apiTimeout)
		defer cancel()
		err = work(ctx)
	} else {
		err = fmt.Errorf("%w: this is Chronik's minimal version of the tool, and --help lists its options", err)
	}
	if in.Cluster != nil {
		in.Client.Close()
	}
	if err != nil && !errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintf(stderr, "%s: %v\n", name, err)
		return 1
	}
	return 0
}

// withTwoDashes turns -list into --list, because Kafka's tools take both.
func withTwoDashes(flags *pflag.FlagSet, args []string) (out []string) {
	for _, arg := range args {
		if name, _, _ := strings.Cut(arg, "="); strings.HasPrefix(name, "-") && flags.Lookup(name[1:]) != nil {
			arg = "-" + arg
		}
		out = append(out, arg)
	}
	return out
}

var listenerName = regexp.MustCompile(`[\w-]+://`)

func (in *invocation) options() ([]kgo.Opt, error) {
	values := map[string]string{}
	if in.properties != "" {
		raw, err := os.ReadFile(in.properties)
		if err == nil {
			values, err = config.ClientProperties(raw)
		}
		if err != nil {
			return nil, fmt.Errorf("--command-config: %w", err)
		}
	}
	servers := config.SplitList(listenerName.ReplaceAllString(in.servers, ""))
	if len(servers) == 0 {
		return nil, errors.New("--bootstrap-server is missing")
	}
	for i, server := range servers {
		if strings.HasPrefix(server, ":") {
			servers[i] = "localhost" + server
		}
	}
	values["bootstrap.servers"] = strings.Join(servers, ",")
	secure, login, err := dial.Security(values)
	options := []kgo.Opt{kgo.SeedBrokers(servers...), kgo.DialTLSConfig(secure), kgo.MetadataMinAge(pause)}
	if login != nil {
		options = append(options, kgo.SASL(login))
	}
	return options, err
}

// pause is the time between two attempts to reach a broker.
const pause = 200 * time.Millisecond

// connect waits until the cluster has the given number of brokers, and returns them.
func (in *invocation) connect(ctx context.Context, brokers int) (kadm.Metadata, error) {
	options, err := in.options()
	if err != nil {
		return kadm.Metadata{}, err
	}
	cl, err := kgo.NewClient(options...)
	if err != nil {
		return kadm.Metadata{}, err
	}
	in.Cluster = &client.Cluster{Client: cl, Admin: kadm.NewClient(cl), Timeout: apiTimeout, Note: func(string) {}}
	for {
		cluster, err := in.Admin.BrokerMetadata(ctx)
		if err == nil && len(cluster.Brokers) < brokers {
			err = fmt.Errorf("%d of %d brokers are up", len(cluster.Brokers), brokers)
		}
		if err == nil || errors.Is(err, kerr.SaslAuthenticationFailed) {
			return cluster, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return cluster, fmt.Errorf("timed out waiting for %s: %w (a listener with TLS or SASL needs --command-config)", in.servers, err)
		}
	}
}
