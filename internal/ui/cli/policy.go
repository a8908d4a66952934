package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func policyCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "policy", Short: "Manage topic policies",
		Long: "Manage topic policies, which set rules and budgets for the topics with a prefix. The prefix * stands for " +
			"all topics. Changes need alter on the cluster."}, o)
	cmd.AddCommand(policyList(o), policyDescribe(o), policySet(o), policyDelete(o))
	return cmd
}

func policyList(o *session.Options) *cobra.Command {
	var q adminapi.PolicyQuery
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the policies and their usage", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			reports, err := s.Policies(ctx, q)
			if err != nil {
				return err
			}
			return s.Print(reports, func() { printPolicies(s, reports) })
		})}
	cmd.Flags().StringVar(&q.Topic, "topic", "", "only the policies that apply to a topic of this name")
	return cmd
}

func printPolicies(s *session.Session, reports []policy.Report) {
	var lines [][]string
	for _, r := range reports {
		lines = append(lines, []string{
			r.Prefix, client.OrDash(r.Owner), fmt.Sprint(r.Usage.Topics), client.PartitionBudget(r),
			client.OrDash(client.ByteBudget(r)), fmt.Sprint(len(r.Violations)),
		})
	}
	s.Table("PREFIX OWNER TOPICS PARTITIONS BYTES VIOLATIONS", lines)
}

func policyDescribe(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "describe PREFIX", Short: "Show a policy, and the topics that break it", Args: cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			report, err := policyReport(ctx, s, args[0])
			if err != nil {
				return err
			}
			return s.Print(report, func() { printPolicy(s, report) })
		})}
}

func policyReport(ctx context.Context, s *session.Session, prefix string) (policy.Report, error) {
	reports, err := s.Policies(ctx, adminapi.PolicyQuery{})
	if err != nil {
		return policy.Report{}, err
	}

	i := slices.IndexFunc(reports, func(r policy.Report) bool { return r.Prefix == prefix })
	if i < 0 {
		return policy.Report{}, fmt.Errorf("there is no policy for the prefix %q that you may see: chronik policy list shows the prefixes", prefix)
	}
	return reports[i], nil
}

func printPolicy(s *session.Session, r policy.Report) {
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(s.Out, "%-24s%s\n", name, value)
		}
	}
	line("prefix", r.Prefix)
	for _, f := range change.PolicyFields {
		line(f.Name, f.Show(r.Policy))
	}

	fmt.Fprintln(s.Out)
	line("topics", fmt.Sprint(r.Usage.Topics))
	if r.Usage.Exempt > 0 {
		line("exempt topics", fmt.Sprint(r.Usage.Exempt))
	}
	line("partitions", client.PartitionBudget(r))
	line("bytes", client.ByteBudget(r))
	if len(r.Violations) == 0 {
		return
	}

	var lines [][]string
	for _, v := range r.Violations {
		lines = append(lines, []string{client.OrDash(v.Topic), v.Rule, v.Detail})
	}
	fmt.Fprintln(s.Out)
	s.Table("TOPIC RULE VIOLATION", lines)
}

func policySet(o *session.Options) *cobra.Command {
	cmd := &cobra.Command{Use: "set PREFIX", Short: "Create a policy, or change parts of it", Args: cobra.ExactArgs(1),
		Long: "Create a policy, or change the parts that the flags name. An empty value removes a rule, as in --max-bytes '' or " +
			"--max retention.ms=. Existing topics are not changed.",
		Example: "  chronik policy set payments. --owner team-payments --max-partitions 200 --max retention.ms=30d\n" +
			"  chronik policy set payments. --protect deletion,truncation --exempt '.*-repartition' --exempt '.*-changelog'"}
	typed := map[string]*[]string{}
	for _, f := range change.PolicyFields {
		typed[f.Name] = new([]string)
		if f.Many {
			cmd.Flags().StringArrayVar(typed[f.Name], f.Name, nil, f.Help+"; may be repeated")
		} else {
			cmd.Flags().Var(textsFlag{typed[f.Name]}, f.Name, f.Help)
		}
	}

	cmd.RunE = o.Run(func(ctx context.Context, s *session.Session, args []string) error {
		return setPolicy(ctx, s, args[0], typed)
	})
	return cmd
}

// textsFlag collects the values of a flag that is usually given once.
type textsFlag struct{ values *[]string }

var _ pflag.Value = textsFlag{}

func (textsFlag) String() string { return "" }
func (textsFlag) Type() string   { return "string" }

// Set implements pflag.Value.
func (f textsFlag) Set(text string) error {
	*f.values = append(*f.values, text)
	return nil
}

// setPolicy changes the fields for which typed has values.
func setPolicy(ctx context.Context, s *session.Session, prefix string, typed map[string]*[]string) error {
	stored, err := s.StoredPolicies(ctx, "")
	if err != nil {
		return err
	}

	now, _ := stored.Get(prefix)
	now.Prefix = prefix
	values := map[string][]string{}
	for name, flag := range typed {
		values[name] = *flag
	}
	set, err := change.ParsePolicy(now, values)
	if err != nil {
		return err
	}

	err = s.Make(ctx, set, session.Consent{Yes: true})
	if err != nil {
		return err
	}

	report, err := policyReport(ctx, s, prefix)
	if err != nil {
		return fmt.Errorf("the policy was set, but can't be shown: %w", err)
	}
	return s.Print(report, func() { printPolicy(s, report) })
}

func policyDelete(o *session.Options) *cobra.Command {
	var do session.Consent
	cmd := &cobra.Command{Use: "delete PREFIX", Short: "Delete a policy, and leave its topics as they are", Args: cobra.ExactArgs(1),
		Long: "Delete a policy. Its topics stay as they are, but lose its limits and protection. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			return s.Make(ctx, change.DeletePolicy{Prefix: args[0]}, do)
		})}
	do.Flag(cmd.Flags())
	return cmd
}
