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
	page, err := template.ParseFiles("testdata/command-line.md")
	if err != nil {
		t.Fatal(err)
	}

	commands := commandsTable(rootCommand(sim.Command(), command.New()))
	var want strings.Builder
	if err := page.Execute(&want, map[string]string{"Command": docpage.Command, "Commands": commands, "Positions": client.PositionHelp}); err != nil {
		t.Fatal(err)
	}
	docpage.Check(t, "docs/command-line.md", want.String())
}

// commandsTable has a row for each top-level command. It only names the subcommands, because --help describes them.
func commandsTable(root *cobra.Command) string {
	var table strings.Builder
	table.WriteString("| command | action | subcommands |\n|---|---|---|\n")
	for _, cmd := range root.Commands() {
		if !cmd.Hidden {
			fmt.Fprintf(&table, "| `%s` | %s | %s |\n", cmd.Name(), cmd.Short, subcommandNames(cmd))
		}
	}
	return table.String()
}

// subcommandNames lists the subcommands of a command, each with its aliases.
func subcommandNames(parent *cobra.Command) string {
	var names []string
	for _, cmd := range parent.Commands() {
		if cmd.Hidden {
			continue
		}

		name := "`" + cmd.Name() + "`"
		for _, alias := range aliases[cmd.CommandPath()] {
			name += " (`" + alias + "`)"
		}
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}
