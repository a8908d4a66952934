package recordcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config/charset"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// registryClient runs the subcommands of chronik schema.
type registryClient struct{ session.RegistryClient }

// SchemaCommand returns chronik schema with its subcommands.
func SchemaCommand() *cobra.Command {
	c := &registryClient{session.RegistryClient{Options: &session.Options{}}}
	cmd := session.AddFlags(&cobra.Command{Use: "schema", Short: "Manage schemas in the schema registry",
		Long: "Manage the schema registry. A subject holds the numbered versions of a schema. Serializers use the " +
			"subjects TOPIC-value and TOPIC-key."}, c.Options)
	c.AddFlag(cmd.PersistentFlags(), "port 8081 on the first of --brokers")
	cmd.AddCommand(schemaList(c), schemaShow(c), schemaRegister(c), schemaCheck(c), schemaCompatibility(c), schemaDelete(c))
	return cmd
}

// command is session.Options.Run for work that needs no broker.
func (c *registryClient) command(work func(ctx context.Context, s *session.Session, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := cmp.Or(c.CheckOutput(), c.Complete(cmd)); err != nil {
			return err
		}
		for _, arg := range args {
			if arg == "" { // the path would be that of another call
				return errors.New("an argument is empty")
			}
		}
		out := &session.WatchedWriter{Writer: cmd.OutOrStdout()}
		if cmd.Name() == "show" && !onScreen(out.Writer) {
			out.Writer = printable.Raw(out.Writer) // A saved schema must be the registered one.
		}
		s := &session.Session{Options: c.Options, In: cmd.InOrStdin(), Out: out, Errs: cmd.ErrOrStderr()}
		s.Cluster = &client.Cluster{Schemas: client.SchemaAPI{Call: c.Call}}
		err := work(cmd.Context(), s, args)
		return errors.Join(err, out.Failed)
	}
}

func schemaList(c *registryClient) *cobra.Command {
	var deleted bool
	cmd := &cobra.Command{Use: "list [SUBJECT]", Aliases: []string{"ls"}, Short: "List subjects with their latest " +
		"versions, or all versions of one subject", Args: cobra.MaximumNArgs(1),
		RunE: c.command(func(ctx context.Context, s *session.Session, args []string) error {
			query := url.Values{"deleted": {fmt.Sprint(deleted)}, "latestOnly": {fmt.Sprint(len(args) == 0)}, "subjectPrefix": args}
			var all []catalog.Version
			if err := c.Call(ctx, "GET", "/schemas?"+query.Encode(), nil, &all); err != nil {
				return err
			}
			shown := []catalog.Version{}
			rows := [][]string{}
			for _, v := range all {
				if len(args) == 0 || v.Subject == catalog.Qualify("", args[0]) {
					state := map[bool]string{false: "live", true: "deleted"}[v.Deleted]
					shown = append(shown, v)
					rows = append(rows, []string{v.Subject, fmt.Sprint(v.Version), fmt.Sprint(v.ID), string(v.Type()), state})
				}
			}
			if len(args) > 0 && len(shown) == 0 {
				return errNoSubject(args[0])
			}
			return s.Print(shown, func() { s.Table("SUBJECT VERSION ID TYPE STATE", rows) })
		})}
	cmd.Flags().BoolVar(&deleted, "deleted", false, "also list soft-deleted versions")
	return cmd
}

func errNoSubject(name string) error {
	return fmt.Errorf("there is no subject %q: chronik schema list shows them, and chronik schema register adds one", name)
}

func schemaShow(c *registryClient) *cobra.Command {
	var id int32
	cmd := &cobra.Command{Use: "show {SUBJECT [VERSION] | --id ID}", Short: "Print a schema, by default its latest version", Args: cobra.MaximumNArgs(2),
		RunE: c.command(func(ctx context.Context, s *session.Session, args []string) error {
			path := fmt.Sprint("/schemas/ids/", id)
			if (id >= 0) == (len(args) > 0) {
				return errors.New("give either a subject or --id")
			} else if id < 0 {
				version := append(args, "latest")[1]
				path = fmt.Sprintf("%s/versions/%s?deleted=%t", resolver.SubjectPath(args[0]), url.PathEscape(version), version != "latest")
			}
			var v catalog.Version
			if err := c.Call(ctx, "GET", path, nil, &v); err != nil {
				return err
			}
			return s.Print(v, func() { fmt.Fprintln(s.Out, strings.TrimSpace(client.SchemaText(&v))) })
		})}
	cmd.Flags().Int32Var(&id, "id", -1, "the schema id, as embedded in records")
	return cmd
}

// schemaFile has the flags that describe a schema in a file.
type schemaFile struct {
	kind       string
	references []string
}

func (f *schemaFile) flags(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&f.kind, "type", "", "avro, json or protobuf; default: detected from the file's name and content")
	cmd.Flags().StringArrayVar(&f.references, "reference", nil, "a schema that this one imports, NAME=SUBJECT:VERSION; may be repeated")
	return cmd
}

// body builds the registry request for the schema in the named file. If name is "-", it reads the schema from in.
func (f *schemaFile) body(name string, in io.Reader) (map[string]any, error) {
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		in = file
	}
	text, err := io.ReadAll(io.LimitReader(charset.NewReader(session.Prompted(in), charset.UTF8), schema.MaxText+1))
	if len(text) > schema.MaxText {
		return nil, fmt.Errorf("%s is too large: a schema may have %s", name, client.Size(schema.MaxText))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	kind := schema.Type(strings.ToUpper(f.kind))
	if kind == "" && filepath.Ext(name) == ".avsc" {
		kind = schema.Avro
	} else if kind == "" {
		kind = schema.Guess(string(text))
	}
	references := []catalog.Reference{}
	for _, r := range f.references {
		reference, ok := client.ParseReference(r)
		if !ok {
			return nil, fmt.Errorf("--reference %q is not NAME=SUBJECT:VERSION", r)
		}
		references = append(references, reference)
	}
	return map[string]any{"schema": string(text), "schemaType": kind, "references": references}, nil
}

func schemaRegister(c *registryClient) *cobra.Command {
	var f schemaFile
	return f.flags(&cobra.Command{Use: "register SUBJECT FILE", Short: "Register a schema under a subject, unless " +
		"already registered; - is standard input", Args: cobra.ExactArgs(2),
		Example: "  chronik schema register orders-value order.avsc\n  chronik schema register orders-value " +
			"order.proto --reference shop/item.proto=shop/item.proto:1",
		RunE: c.command(func(ctx context.Context, s *session.Session, args []string) error {
			body, err := f.body(args[1], s.In)
			var v catalog.Version
			if err == nil {
				err = c.Call(ctx, "POST", resolver.SubjectPath(args[0])+"/versions", body, &v)
			}
			if err == nil && v.Version == 0 { // other registries answer with the id alone
				err = c.Call(ctx, "POST", resolver.SubjectPath(args[0]), body, &v)
			}
			if err != nil {
				return err
			}
			return s.Print(v, func() {
				fmt.Fprintf(s.Out, "%s has the schema as version %d, with the id %d\n", v.Subject, v.Version, v.ID)
			})
		})})
}

func schemaCheck(c *registryClient) *cobra.Command {
	var f schemaFile
	return f.flags(&cobra.Command{Use: "check SUBJECT FILE", Short: "Check a schema's compatibility with a subject; " +
		"fail if it is incompatible", Args: cobra.ExactArgs(2),
		RunE: c.command(func(ctx context.Context, s *session.Session, args []string) error {
			body, err := f.body(args[1], s.In)
			var result struct {
				Compatible bool     `json:"is_compatible"`
				Messages   []string `json:"messages"`
			}
			if err == nil {
				err = c.Call(ctx, "POST", "/compatibility"+resolver.SubjectPath(args[0])+"/versions?verbose=true", body, &result)
			}
			if err != nil {
				return err
			}
			if err := c.Call(ctx, "GET", resolver.SubjectPath(args[0])+"/versions", nil, new(any)); err != nil {
				s.Note("there may have been nothing to compare with: " + err.Error())
			}
			lines := []string{"compatible"}
			if !result.Compatible {
				lines = result.Messages
				err = fmt.Errorf("the schema is not compatible with %s", args[0])
			}
			return errors.Join(err, s.Print(result, func() { fmt.Fprintln(s.Out, strings.Join(lines, "\n")) }))
		})})
}

func schemaCompatibility(c *registryClient) *cobra.Command {
	var level string
	cmd := &cobra.Command{Use: "compatibility [SUBJECT]", Short: "Show or set the compatibility level, globally or for a subject", Args: cobra.MaximumNArgs(1),
		RunE: c.command(func(ctx context.Context, s *session.Session, args []string) error {
			subject := strings.Join(args, "")
			if level != "" {
				set, err := change.ParseSetCompatibility(subject, level)
				if err != nil {
					return err
				}
				if err := s.Make(ctx, set, session.Consent{Yes: true}); err != nil {
					return err
				}
			}

			var now map[string]any
			if err := c.Get(ctx, client.SettingPath("config", subject)+"?defaultToGlobal=true", &now); err != nil {
				return err
			}
			return s.Print(now, func() { fmt.Fprintln(s.Out, now["compatibilityLevel"]) })
		})}
	cmd.Flags().StringVar(&level, "set", "", "backward, forward or full, each also with _transitive, none, or default for a subject")
	return cmd
}

func schemaDelete(c *registryClient) *cobra.Command {
	var permanent, execute bool
	cmd := &cobra.Command{Use: "delete SUBJECT [VERSION]",
		Short: "Soft-delete a subject or version; records that use it stay readable", Args: cobra.RangeArgs(1, 2),
		RunE: c.command(func(ctx context.Context, s *session.Session, args []string) error {
			deletion, err := change.ParseDeleteSchema(args[0], append(args, "")[1], permanent)
			if err != nil {
				return err
			}
			return s.Make(ctx, deletion, session.Consent{Yes: execute || !permanent})
		})}
	cmd.Flags().BoolVar(&permanent, "permanent", false, "permanently delete soft-deleted versions; requires --execute")
	cmd.Flags().BoolVar(&execute, "execute", false, "confirm --permanent")
	return cmd
}
