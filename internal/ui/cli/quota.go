package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func quotaCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "quota", Short: "Manage client quotas",
		Long: "Manage client quotas, which apply per node. WHO is user:NAME, client:ID, both separated by a comma, or " +
			"ip:ADDRESS. The name * or <default> sets the default quota, which applies separately to everyone " +
			"without a quota of their own."}, o)
	cmd.AddCommand(quotaList(o), quotaSet(o))
	return cmd
}

func quotaList(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List all quotas", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			rows, err := s.Quotas(ctx, nil)
			if err != nil {
				return withOwnRulesHint(err)
			}
			return s.Print(rows, func() { printQuotas(s, rows) })
		})}
}

func printQuotas(s *session.Session, rows []client.Quota) {
	var lines [][]string
	for _, q := range rows {
		lines = append(lines, []string{q.Who.String(), q.Settings()})
	}
	s.Table("WHO QUOTAS", lines)
}

func quotaSet(o *session.Options) *cobra.Command {
	long := "Set quotas for WHO. NAME=none removes one.\n\n"
	for _, k := range client.QuotaKinds {
		long += fmt.Sprintf("  %-12s %s\n", k.Name, k.Unit+map[bool]string{true: ", for ip:"}[k.Key == client.ConnectionQuota])
	}
	return &cobra.Command{Use: "set WHO NAME=VALUE...", Short: "Set and remove quotas", Long: long, Args: cobra.MinimumNArgs(2),
		Example: "  chronik quota set user:ann produce=10MiB fetch=20MiB\n  chronik quota set 'client:*' requests=50%\n  chronik quota set user:ann fetch=none",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			who, err := client.ParseEntity(args[0])
			if err != nil {
				return err
			}

			set, err := change.ParseSetQuotas(who, args[1:]...)
			if err != nil {
				return err
			}
			return s.Make(ctx, set, session.Consent{})
		})}
}
