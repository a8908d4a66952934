package cli

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func configCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "config", Short: "Show and alter dynamic broker and group configs",
		Long: "Show and alter broker and group configs at runtime. Config names are the same as in Kafka. " + client.OwnersHelp +
			" For topics, use chronik topic describe and chronik topic alter."}, o)
	cmd.AddCommand(configShow(o), configAlter(o))
	return cmd
}

func configShow(o *session.Options) *cobra.Command {
	var all bool
	cmd := &cobra.Command{Use: "show WHAT [NAME...]", Short: "Show broker or group configs", Args: cobra.MinimumNArgs(1),
		Long:    "Show a broker's or group's configs and their sources: all that are set, or only the named ones. " + client.OwnersHelp,
		Example: "  chronik config show broker:1\n  chronik config show broker:1 log.retention.ms\n  chronik config show group:readers --all",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			of, err := s.Owner(ctx, args[0])
			if err != nil {
				return err
			}
			if of.Table == config.Groups {
				s.NoteSimilar(ctx, session.GroupKind, of.Name)
			}
			rows, err := s.Configs(ctx, of, args[1:], all)
			if err != nil {
				return err
			}
			return s.Print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					value := "(none)"
					if r.Value != nil {
						value = client.OrDash(change.PlainValue(of.Table, r.Name, *r.Value))
					}
					lines = append(lines, []string{r.Name, value, r.Source})
				}
				s.Table("CONFIG VALUE SOURCE", lines)
			})
		})}
	cmd.Flags().BoolVar(&all, "all", false, "also show configs that have their default value")
	return cmd
}

func configAlter(o *session.Options) *cobra.Command {
	var e edits
	cmd := &cobra.Command{Use: "alter WHAT --set NAME=VALUE", Short: "Alter per-broker, cluster-wide or group configs", Args: cobra.ExactArgs(1),
		Long: "Alter per-broker, cluster-wide or group configs. Changes take effect immediately, without a restart. " + client.OwnersHelp +
			" Some changes lose data, such as lowering retention, keeping fewer backups, or removing a group's delivery delay. " + alterHelp,
		Example: "  chronik config alter brokers --set log.retention.ms=3d\n  chronik config alter broker:1 --unset " +
			"log.retention.ms\n  chronik config alter group:readers --set consumer.session.timeout.ms=60s",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			of, err := s.Owner(ctx, args[0])
			if err != nil {
				return err
			}
			if of.Table == config.Groups {
				s.NoteSimilar(ctx, session.GroupKind, of.Name)
			}
			return e.alter(ctx, s, change.AlterConfigs{Kind: of.Kind, Names: []string{of.Name}})
		})}
	e.flags(cmd.Flags())
	return cmd
}

const alterHelp = "The command only shows such a change, unless you pass --execute."

// edits are the flags that change configs.
type edits struct {
	set, unset, add, remove []string
	do                      session.Consent
}

func (e *edits) flags(f *pflag.FlagSet) {
	f.StringArrayVar(&e.set, "set", nil, "set a config, name=value, for example retention.bytes=10GiB; may be repeated")
	f.StringArrayVar(&e.unset, "unset", nil, "reset a config to its default; may be repeated")
	f.StringArrayVar(&e.add, "append", nil, "add values to a list, name=value; may be repeated")
	f.StringArrayVar(&e.remove, "subtract", nil, "remove values from a list, name=value; may be repeated")
	e.do.DryFlag(f)
	e.do.Flag(f)
}

// alter adds the edits of the flags to a change, and makes it.
func (e *edits) alter(ctx context.Context, s *session.Session, a change.AlterConfigs) error {
	for _, group := range []struct {
		arguments []string
		op        kadm.IncrementalOp
	}{{e.set, kadm.SetConfig}, {e.add, kadm.AppendConfig}, {e.remove, kadm.SubtractConfig}} {
		edits, err := change.ParseEdits(a.Table(), group.op, group.arguments)
		if err != nil {
			return err
		}
		a.Edits = append(a.Edits, edits...)
	}

	for _, name := range e.unset {
		a.Edits = append(a.Edits, change.Edit{Op: kadm.DeleteConfig, Name: name})
	}
	return s.Make(ctx, a, e.do)
}
