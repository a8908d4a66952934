// Package flaghelp prints the flags of a command under headings, for --help.
package flaghelp

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Section is a heading with its flags.
type Section struct {
	Title string
	Names string // separated by spaces
}

func (s Section) has(name string) bool { return slices.Contains(strings.Fields(s.Names), name) }

// Print prints the flags that belong to no section, and then each section.
func Print(out io.Writer, flags *pflag.FlagSet, sections ...Section) {
	HideSwitchValues(flags)

	sections = append([]Section{{Title: "Flags"}}, sections...)
	sets := make([]pflag.FlagSet, len(sections))
	flags.VisitAll(func(f *pflag.Flag) {
		i := slices.IndexFunc(sections, func(s Section) bool { return s.has(f.Name) })
		sets[max(i, 0)].AddFlag(f)
	})
	for i, s := range sections {
		if sets[i].HasAvailableFlags() {
			fmt.Fprintf(out, "\n%s:\n%s", s.Title, sets[i].FlagUsages())
		}
	}
}

// HideSwitchValues makes pflag print switches without "[=true|false]". The flags work as before.
func HideSwitchValues(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = struct{ pflag.Value }{f.Value} // This hides IsBoolFlag, which only the help asks.
		}
	})
}
