package cli

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/ui/session"
)

const patternHelp = "In a pattern, * matches any text and ? matches one character. Quote it to prevent shell expansion."

// matcher returns a function that reports whether a name fits one of the patterns. Without
// patterns all names fit.
func matcher(patterns ...string) func(name string) bool {
	var all []*regexp.Regexp
	for _, p := range patterns {
		p = strings.NewReplacer(`\\`, `\\`, `\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(strings.ToValidUTF8(p, "\ufffd")))
		all = append(all, regexp.MustCompile("(?s)^"+p+"$"))
	}
	return func(name string) bool {
		return len(all) == 0 || slices.ContainsFunc(all, func(p *regexp.Regexp) bool { return p.MatchString(name) })
	}
}

// deletion has the flags of a command that deletes by names or patterns. Patterns need a flag,
// because the name of a group may have any character.
type deletion struct {
	session.Consent
	match bool
}

func (d *deletion) flags(cmd *cobra.Command) {
	d.Flag(cmd.Flags())
	cmd.Flags().BoolVar(&d.match, "match", false,
		"treat names as patterns such as 'test-*'. Names that begin with _ match only patterns that begin with _")
}

// names returns the names to delete: the arguments themselves or, with --match, the names that match them, if any.
func (d *deletion) names(ctx context.Context, s *session.Session, args []string, list func(context.Context, *kadm.Client) ([]string,
	error)) (names []string, err error) {
	if !d.match {
		if strings.ContainsAny(strings.Join(args, ""), "*?") {
			s.Note("names are matched literally: use --match for patterns")
		}
		return args, nil
	}
	all, err := list(ctx, s.Admin)
	if err != nil {
		return nil, err
	}
	for _, pattern := range args {
		fits, before := matcher(pattern), len(names)
		for _, name := range all {
			if fits(name) && strings.HasPrefix(name, "_") == strings.HasPrefix(pattern, "_") { // * spares _schemas
				names = append(names, name)
			}
		}
		if len(names) == before {
			s.Note("nothing matches " + pattern)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
