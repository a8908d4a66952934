//go:build unix

package daemon

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/base/flaghelp"
	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/daemon/kafkaenv"
	"github.com/chronik-go/chronik/internal/node"
)

// serverFlags is the command line of a server.
type serverFlags struct {
	cfg            *config.Node
	fs             *pflag.FlagSet
	version, check bool
	container      *kafkaenv.Container
}

// serverSections group the server's flags in --help.
var serverSections = []flaghelp.Section{
	{Title: "Node and Cluster",
		Names: "node-id cluster-name data-dir rack peers raft-addr advertised-raft-addr election-timeout heartbeat-interval"},
	{Title: "Listeners",
		Names: "kafka-addr advertised-kafka-addr one-address admin-addr schema-registry-addr http-addr"},
	{Title: "TLS, Authentication and Authorization",
		Names: "certs-dir client-ca peer-tls peer-names certificate-names bootstrap-user-file bootstrap-user-cert " +
			"kerberos-keytab kerberos-realm " +
			"console-access metrics-access metrics-token-file schema-registry-access http-access http-cors-origins trust-local"},
	{Title: "Single Sign-On",
		Names: "oidc-issuer oidc-client-id oidc-client-secret-file oidc-cli-client-id oidc-scopes oidc-user-claim " +
			"oidc-groups-claim oidc-service-issuer oidc-ca-file oidc-allow-without-acls console-url"},
	{Title: "Topic Defaults and Broker Configs",
		Names: "auto-create-topics num-partitions replication-factor kafka-config kafka-env"},
	{Title: "Tiered Storage, Backups and Cluster Links",
		Names: "remote-url remote-replication-url restore restore-from take-over restore-again restore-old-access links-dir"},
	{Title: "Logging",
		Names: "log-level log-format audit-log"},
	{Title: "Resource Limits",
		Names: "memory-limit request-memory remote-memory max-request-bytes max-connections max-connections-per-addr " +
			"idle-timeout max-open-files wal-file-bytes wal-max-bytes wal-cache-bytes"},
}

const flagsHelp = "(--help lists the flags)"

// parseServer reads the command line. Each mistake in it becomes a problem of the configuration, so
// that it is reported with everything else. The error is pflag.ErrHelp.
func parseServer(args []string, stderr io.Writer) (f serverFlags, err error) {
	type bad struct{ flag, text string }
	var wrong []bad
	for {
		f = serverFlags{cfg: config.Default(), fs: pflag.NewFlagSet("chronik-server", pflag.ContinueOnError)}
		f.fs.SetOutput(stderr)
		f.fs.Usage = func() {
			fmt.Fprintln(stderr, "Usage of chronik-server:")
			flaghelp.Print(stderr, f.fs, serverSections...)
		}
		f.fs.SortFlags = false
		config.Flags(f.fs, f.cfg)
		f.fs.BoolVar(&f.check, "check", false,
			"validate the configuration, print the settings that are set, and exit with 0 if it is valid, or 2 if not")
		f.fs.BoolVar(&f.version, "version", false, "print the version and exit")
		err := f.fs.Parse(args)
		if errors.Is(err, pflag.ErrHelp) {
			return f, err
		}
		unknown, ok := errors.AsType[*pflag.NotExistError](err)
		if rest, found := without(args, unknown); ok && found { // the parser stops at an unknown flag: go on without it
			wrong = append(wrong, bad{unknown.GetSpecifiedName(), "there is no such flag " + flagsHelp})
			args = rest
			continue
		}
		if err != nil {
			wrong = append(wrong, bad{"", fmt.Sprintf("%v %s", err, flagsHelp)})
		}
		break
	}
	for _, arg := range f.fs.Args() {
		if i := slices.Index(args, "--restore"); i >= 0 && i+1 < len(args) && args[i+1] == arg {
			wrong = append(wrong, bad{"", fmt.Sprintf("unexpected argument %q: write --restore=%[1]s", arg)})
			continue
		}
		wrong = append(wrong, bad{"", fmt.Sprintf("unexpected argument %q: there are only flags %s", arg, flagsHelp)})
	}
	for _, w := range wrong {
		f.cfg.Reject(w.flag, w.text)
	}
	hostname, _ := os.Hostname() // Without one, Validate asks for an advertised address.
	f.container = &kafkaenv.Container{Environ: os.Environ(), Hostname: hostname}
	return f, nil
}

// without returns the arguments without an unknown flag and its probable value.
func without(args []string, unknown *pflag.NotExistError) (rest []string, found bool) {
	if unknown == nil {
		return args, false
	}
	name := "--" + unknown.GetSpecifiedName()
	i := slices.IndexFunc(args, func(a string) bool { return a == name || strings.HasPrefix(a, name+"=") })
	if i < 0 {
		return args, false
	}
	end := i + 1
	if args[i] == name && end < len(args) && !strings.HasPrefix(args[end], "-") {
		end++
	}
	return slices.Delete(slices.Clone(args), i, end), true
}

// load completes the configuration from the environment and the file, and validates it. The notes
// are for the log.
func (f serverFlags) load(log *slog.Logger) (warnings, notes []string, err error) {
	warnings, err = config.LoadWith(f.cfg, f.fs, f.container.Variables(), inputs.ReadSettings, func() []string { return f.container.Configure(f.cfg) })
	if err != nil {
		return warnings, nil, f.cfg.Unread(err)
	}
	notes = f.cfg.Fit(machine())
	if f.check {
		problems, doubts := node.Check(f.cfg, log)
		for _, p := range problems {
			f.cfg.Reject(p.Flag, p.Text)
		}
		warnings = append(warnings, doubts...)
	}
	return warnings, append(notes, f.cfg.Sizes()...), f.cfg.Validate()
}

// report prints the findings of --check for valid settings.
func (f serverFlags) report(warnings, notes []string, stdout, stderr io.Writer) {
	for _, line := range slices.Concat(warnings, f.cfg.Notes(), f.cfg.Ineffective(), notes) {
		fmt.Fprintln(stderr, "note: "+line)
	}
	fmt.Fprintf(stdout, "the configuration is valid: node %d, kafka %s, data %s\n", f.cfg.ID(), f.cfg.Listeners()[0].Addr, f.cfg.DataDir)
	for _, line := range f.cfg.Given() {
		fmt.Fprintln(stdout, "  "+line)
	}
	for _, line := range f.cfg.MemoryReport() {
		fmt.Fprintln(stdout, line)
	}
}
