package cli

import (
	"fmt"
	"strings"
	"testing"
	"text/template"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/sim"
	"github.com/chronik-go/chronik/internal/table/command"
	"github.com/chronik-go/chronik/internal/testutil/docpage"
)

// TestDocs fails when docs/command-line.md differs from the commands that exist. With
// CHRONIK_WRITE_DOCS it writes the page.
func TestDocs(t *testing.T) {
	var table strings.Builder
	table.WriteString("| command | action |\n|---|---|\n")
	var add func(cmd *cobra.Command)
	add = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			if c.Runnable() && !c.HasSubCommands() && !c.Hidden {
				use := strings.TrimSuffix(c.UseLine(), " [flags]")
				action := c.Short
				for _, alias := range aliases[c.CommandPath()] {
					action += " (alias `" + alias + "`)"
				}
				fmt.Fprintf(&table, "| `%s` | %s |\n", strings.ReplaceAll(use, "|", "\\|"), action)
			}
			add(c)
		}
	}
	add(rootCommand(sim.Command(), command.New()))
	page, err := template.ParseFiles("testdata/command-line.md")
	if err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	if err := page.Execute(&want, map[string]string{"Command": docpage.Command, "Commands": table.String(), "Positions": client.PositionHelp}); err != nil {
		t.Fatal(err)
	}
	docpage.Check(t, "docs/command-line.md", want.String())
}
