package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/clusterfile"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// applying has the flags of chronik apply.
type applying struct {
	files, prefixes       []string
	execute, check, prune bool
	loseData, moveKeys    bool
	pruneAll              bool
	policiesLast          bool
	detailedCode          bool
}

// driftCode is the exit code for errDrift. It is not 2, because the Go runtime exits with 2 on a crash.
const driftCode = 3

const driftText = "the cluster differs from the file"

// errDrift is the error for a difference with --detailed-exit-code.
var errDrift = errors.New(driftText)

func applyCommand() *cobra.Command {
	o := &session.Options{}
	var a applying
	cmd := session.AddFlags(&cobra.Command{Use: "apply -f FILE", Short: "Apply topics, policies, configs, users, ACLs and quotas from a YAML file", Args: cobra.NoArgs,
		Long: "Compare the cluster's topics, policies, configs, users, ACLs and quotas with a YAML file, and apply the " +
			"differences with --execute. Topics are never deleted. Use chronik export to generate the file.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.prune = a.prune || a.pruneAll
			if err := a.checkPrefixes(); err != nil {
				return err
			}
			file, err := a.parse(cmd.InOrStdin())
			if err != nil {
				return unchanged(err)
			}
			bar := session.NewProgressBar(cmd.ErrOrStderr())
			defer bar.Close()
			cmd.SetErr(bar)
			s, ctx, done, err := o.Open(cmd, true)
			if err != nil {
				return err
			}
			defer done()
			return a.run(ctx, s, file, bar)
		}}, o)
	f := cmd.Flags()
	f.StringArrayVarP(&a.files, "file", "f", nil, "a file, a directory of YAML and JSON files, or - for standard input; may be repeated")
	f.BoolVar(&a.execute, "execute", false, "apply the changes")
	f.BoolVar(&a.check, "check", false, "only compare, which is the default without --execute")
	f.BoolVar(&a.prune, "prune", false, "also remove what the file's sections lack; unlisted policies, groups, users, "+
		"ACLs and quotas need --prune-prefix or --prune-all")
	f.BoolVar(&a.pruneAll, "prune-all", false, "--prune for files that describe the whole cluster")
	f.StringArrayVar(&a.prefixes, "prune-prefix", nil, "limit --prune to names with this prefix, and to the ACLs on such resources; may be repeated")
	f.BoolVar(&a.detailedCode, "detailed-exit-code", false, "exit with 3 if the cluster differs, and with 1 only on an error")
	f.BoolVar(&a.loseData, string(clusterfile.LosesData), false,
		"allow changes that lose data, such as a shorter retention, and let --prune remove a group's delivery delay, "+
			"key ordering and dead-letter configs")
	f.BoolVar(&a.moveKeys, string(clusterfile.MovesKeys), false,
		"allow adding partitions, which changes the partition that a key maps to")
	f.BoolVar(&a.policiesLast, "policies-last", false,
		"set new policies after the topics, which then get none of their defaults and may break them; for rebuilding from an export")
	cmd.MarkFlagsMutuallyExclusive("execute", "check")
	cmd.MarkFlagsMutuallyExclusive("prune-all", "prune-prefix")
	cmd.MarkFlagsMutuallyExclusive("execute", "detailed-exit-code")
	_ = cmd.MarkFlagRequired("file") // The flag exists.
	return cmd
}

func unchanged(err error) error { return fmt.Errorf("nothing was changed:\n%w", err) }

func (a *applying) checkPrefixes() error {
	for _, prefix := range a.prefixes {
		switch {
		case !a.prune:
			return errors.New("--prune-prefix needs --prune")
		case prefix == "": // An unset variable in a script must not prune all teams.
			return errors.New("--prune-prefix is empty: give a prefix, or --prune-all to prune everything")
		case strings.ContainsAny(prefix, "*,"):
			return fmt.Errorf("--prune-prefix %s: write one prefix without *, and repeat the flag for more", prefix)
		}
	}
	return nil
}

// paths returns the values of --file, with each directory replaced by its files.
func (a *applying) paths() (all []string, err error) {
	for _, path := range a.files {
		found := []string{path}
		if info, err := os.Stat(path); path != "-" && err == nil && info.IsDir() {
			if found, err = clusterfile.FilesIn(path); err != nil {
				return nil, err
			}
		}
		all = append(all, found...)
	}
	return all, nil
}

func (a *applying) parse(stdin io.Reader) (*clusterfile.File, error) {
	paths, err := a.paths()
	if err != nil {
		return nil, err
	}
	var sources []clusterfile.Source
	for _, path := range paths {
		text, err := session.ReadInput(path, stdin)
		if err != nil {
			return nil, err
		}
		if path == "-" {
			path = "stdin"
		}
		sources = append(sources, clusterfile.Source{Path: path, Text: text})
	}
	fromFile := func(path string) (string, error) { return session.ReadPassword(path, nil) }
	return clusterfile.Parse(sources, clusterfile.Secrets{Getenv: os.Getenv, ReadFile: fromFile})
}

func (a *applying) allowed() (risks []clusterfile.Risk) {
	if a.loseData {
		risks = append(risks, clusterfile.LosesData)
	}
	if a.moveKeys {
		risks = append(risks, clusterfile.MovesKeys)
	}
	return risks
}

func (a *applying) run(ctx context.Context, s *session.Session, file *clusterfile.File, bar *session.ProgressBar) error {
	cluster := &clusterfile.Cluster{Cluster: s.Cluster, User: ownName(s), Progress: bar.Show}
	state, err := cluster.Read(ctx, file)
	if err != nil {
		return unchanged(err)
	}
	options := clusterfile.Options{
		Prune: a.prune, Scope: a.prefixes, All: a.pruneAll, AllowDataLoss: a.loseData, PoliciesLast: a.policiesLast,
	}
	plan, err := clusterfile.Diff(file, state, options)
	if err := errors.Join(err, plan.Validate(ctx, cluster, a.execute)); err != nil {
		return unchanged(err)
	}
	if err := showPlan(s, plan); err != nil {
		return err
	}
	count := len(plan.Changes())
	switch {
	case plan.Incomplete != nil:
		return unchanged(plan.Incomplete)
	case count == 0:
		fmt.Fprintln(s.Errs, "the cluster matches the file")
		return nil
	case a.detailedCode:
		return errDrift
	case a.check:
		return errors.New(driftText)
	case !a.execute:
		return session.ErrNotExecuted
	}
	if err := plan.Refuse(a.allowed()...); err != nil {
		return unchanged(err)
	}
	if made, err := plan.Execute(ctx, cluster); err != nil {
		return fmt.Errorf("stopped after %d of %d changes; the next run resumes from there:\n%w", made, count, err)
	}
	fmt.Fprintln(s.Errs, "all changes were made")
	return nil
}

// ownName returns the user of this session. It can't know how --certificate-names shortens a name.
func ownName(s *session.Session) string {
	if s.User != "" {
		return s.User
	}
	if secure := s.Dialer.Secure; secure != nil && len(secure.Certificates) > 0 {
		if name, err := certs.Subject(secure.Certificates[0].Leaf.RawSubject); err == nil {
			return name
		}
	}
	return auth.Anonymous.Name()
}

func showPlan(s *session.Session, plan *clusterfile.Plan) error {
	for _, text := range plan.Notes {
		s.Note(text)
	}
	for _, text := range plan.Warnings {
		s.Warn(text)
	}
	changes := plan.Changes()
	return s.Print(changes, func() {
		for _, c := range changes {
			fmt.Fprintln(s.Out, c)
		}
	})
}

func exportCommand() *cobra.Command {
	o := &session.Options{}
	return session.AddFlags(&cobra.Command{Use: "export", Short: "Export topics, policies, configs, users, ACLs and quotas as YAML for chronik apply", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			cluster := &clusterfile.Cluster{Cluster: s.Cluster}
			return cluster.Export(ctx, s.Out, s.Output == "json")
		})}, o)
}
