package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	day            = 24 * time.Hour
	authorityValid = 3650 * day
	issuedValid    = 365 * day
	caKey          = "ca.key"
	caHelp         = "the CA directory, created by chronik cert ca; keep its " + caKey + " off the servers"
)

// certCommand makes the certificates of a cluster.
func certCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "cert", Short: "Create a CA and TLS certificates for nodes and clients, and revoke them"}
	cmd.AddCommand(certAuthorityCommand(), certNodeCommand(), certClientCommand(), certRevokeCommand(),
		certUnrevokeCommand(), certRevokedCommand())
	return cmd
}

func certAuthorityCommand() *cobra.Command {
	var dir, name string
	var valid time.Duration
	var replace, forget bool
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Create or rotate the cluster's certificate authority (CA)",
		Long: "Create the cluster's certificate authority (CA). It consists of " + certs.CAFile +
			", which every node and client trusts, and " + caKey + ", which is secret.\n\n" +
			"To rotate the CA without downtime, run --replace. This creates a new CA, and " + certs.CAFile + " then contains both. Copy " +
			"that file to all nodes and clients, and issue new certificates. Once all nodes and clients use them, run " +
			"--forget to remove the old CA from " + certs.CAFile + ", and distribute the file again.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case replace && forget:
				return errors.New("--replace and --forget are separate steps: issue new certificates to all nodes and " +
					"clients between them")
			case replace:
				return replaceAuthority(dir, name, valid)
			case forget:
				return forgetAuthority(dir)
			}
			p, err := certs.NewAuthority(name, valid)
			if err != nil {
				return err
			}
			if err := exists(certs.Save(dir, "ca", p), "use chronik cert ca --replace to rotate a CA"); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s is for all nodes and clients; keep %s secret\n", filepath.Join(dir, certs.CAFile), filepath.Join(dir, caKey))
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "ca-dir", "./ca", "the directory for the CA's files")
	f.StringVar(&name, "name", "Chronik", "the name of the CA")
	config.DurationVar(f, &valid, "valid", authorityValid, "the validity period of the CA certificate")
	f.BoolVar(&replace, "replace", false, "start a rotation: create a new CA and trust both")
	f.BoolVar(&forget, "forget", false, "finish a rotation: trust only the new CA")
	return cmd
}

func certNodeCommand() *cobra.Command {
	var ca, out, cluster string
	var valid time.Duration
	cmd := &cobra.Command{
		Use:   "node ID HOST...",
		Short: "Issue or renew a node's TLS certificate, for its --certs-dir",
		Long: "Issue a node's TLS certificate. ID is its --node-id (1 if unset). Each HOST is a host name or IP " +
			"address that clients connect to.\n\n" +
			"An existing certificate in the directory is renewed. A running node reloads it within a minute.",
		Example: "  chronik cert node 1 localhost 127.0.0.1 --out ./certs",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil || id < 0 {
				return fmt.Errorf("%q is not a node id: ids begin at 0", args[0])
			}
			for _, h := range args[1:] {
				if strings.ContainsAny(h, ":/@ ") && !strings.Contains(h, "::") {
					return fmt.Errorf("%q is not a host: give the name or the IP address alone", h)
				}
			}
			if out == "" {
				out = fmt.Sprintf("./node-%d", id)
			}
			if strings.ContainsAny(cluster, "/?#% ") {
				return fmt.Errorf("--cluster %q: the name must not contain spaces or any of /?#%%", cluster)
			}
			return issue(cmd, ca, out, "node", func(a *certs.Authority) (certs.PEM, error) {
				a.Cluster = cluster
				return a.Node(int32(id), args[1:], valid)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&ca, "ca-dir", "./ca", caHelp)
	f.StringVar(&out, "out", "", "the directory for the node's files; if unset, ./node-ID")
	f.StringVar(&cluster, "cluster", "", "the cluster name, if several clusters share the CA; nodes reject peers from other clusters")
	config.DurationVar(f, &valid, "valid", issuedValid, "the validity period of the certificate")
	return cmd
}

func certClientCommand() *cobra.Command {
	var ca, out string
	var valid time.Duration
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Issue or renew a client certificate for mTLS",
		Long: "Issue a client certificate for mTLS. The client authenticates as the principal User:CN=NAME. An " +
			"existing certificate in the directory is renewed.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.TrimSpace(args[0]) == "" || strings.ContainsAny(args[0], "/\\") {
				return fmt.Errorf("%q is not a name", args[0])
			}
			if out == "" {
				out = "./" + args[0]
			}
			return issue(cmd, ca, out, "client", func(a *certs.Authority) (certs.PEM, error) { return a.Client(args[0], valid) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&ca, "ca-dir", "./ca", caHelp)
	f.StringVar(&out, "out", "", "the directory for the client's files; if unset, ./NAME")
	config.DurationVar(f, &valid, "valid", issuedValid, "the validity period of the certificate")
	return cmd
}

// issue writes the files of a node or a client: its certificate and key, and the CA certificate.
func issue(cmd *cobra.Command, ca, out, base string, make func(*certs.Authority) (certs.PEM, error)) error {
	p, err := readAuthority(ca)
	if err != nil {
		return err
	}
	a, err := certs.ReadAuthority(p)
	if err != nil {
		return fmt.Errorf("--ca-dir %s: %w", ca, err)
	}
	issued, err := make(a)
	if err != nil {
		return err
	}
	if err := certs.Replace(out, base, issued, p.Certificate); err != nil {
		return err
	}
	if err := certs.RecordIssue(ca, issued); err != nil { // The CA's directory may be read-only.
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the CA's list of certificates lacks this one: %v\n", err)
	}
	until, err := certs.Ends(issued)
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s has %s.crt, %s.key and %s\nThey are valid until %s. To renew them, run the "+
		"same command again before that day, and copy the files\n",
		out, base, base, certs.CAFile, until.UTC().Format(time.DateOnly))
	return nil
}

func readAuthority(dir string) (p certs.PEM, err error) {
	if p.Certificate, err = inputs.ReadSettings(filepath.Join(dir, certs.CAFile)); err == nil {
		p.Key, err = inputs.ReadSettings(filepath.Join(dir, caKey))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return p, fmt.Errorf("--ca-dir: %w (chronik cert ca creates a CA)", err)
	}
	return p, err
}

func replaceAuthority(dir, name string, valid time.Duration) error {
	old, err := readAuthority(dir)
	if err != nil {
		return err
	}
	if certs.Count(old.Certificate) > 1 {
		return fmt.Errorf("%s already has two CAs: finish that rotation first, with --forget", filepath.Join(dir, certs.CAFile))
	}
	p, err := certs.NewAuthority(name, valid)
	if err != nil {
		return err
	}
	p.Certificate = append(p.Certificate, old.Certificate...)
	return certs.Replace(dir, "ca", p, nil)
}

func forgetAuthority(dir string) error {
	p, err := readAuthority(dir)
	if err != nil {
		return err
	}
	a, err := certs.ReadAuthority(p)
	if err != nil {
		return fmt.Errorf("--ca-dir %s: %w", dir, err)
	}
	p.Certificate = a.PEM()
	return certs.Replace(dir, "ca", p, nil)
}

// exists adds a hint to an error about a file that is there already.
func exists(err error, hint string) error {
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w (%s)", err, hint)
	}
	return err
}
