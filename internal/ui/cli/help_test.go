package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/flaghelp"
	"github.com/chronik-go/chronik/internal/table/command"
)

func TestEachAliasLeadsToItsCommand(t *testing.T) {
	root := rootCommand()
	for path, names := range aliases {
		for _, alias := range names {
			words := strings.Fields(path)[1:]
			words[len(words)-1] = alias
			if cmd, _, err := root.Find(words); err != nil || cmd.CommandPath() != path {
				t.Errorf("%v leads to %q (%v), want %q", words, cmd.CommandPath(), err, path)
			}
		}
	}
}

func TestHelpHasSections(t *testing.T) {
	entry := regexp.MustCompile(`(?m)^ +(?:-\w, )?(?:--)?([a-z-]+)`)
	for path, sections := range map[string][]flaghelp.Section{
		"":           {{Title: "Additional Commands", Names: "completion help profile version"}}, // Every other command has a group.
		"consume":    {connectionSection},
		"group seek": {connectionSection},
		"server":     {{Title: "Flags", Names: "check config version"}}, // Every other flag has a section.
	} {
		var help strings.Builder
		Main(strings.Fields(path+" --help"), &help, &help, command.New())
		for _, s := range sections {
			_, text, _ := strings.Cut(help.String(), "\n"+s.Title+":\n")
			text, _, _ = strings.Cut(text, "\n\n")
			var got []string
			for _, m := range entry.FindAllStringSubmatch(text, -1) {
				got = append(got, m[1])
			}
			slices.Sort(got)
			if want := slices.Sorted(strings.FieldsSeq(s.Names)); !slices.Equal(got, want) {
				t.Errorf("chronik %s --help lists %v under %s, want %v", path, got, s.Title, want)
			}
		}
	}
}

func TestANumberThatIsTooLargeForItsFlagIsCalledThat(t *testing.T) {
	_, _, errs := chronik(t, "", "topic", "create", "a", "--replication-factor", "40000")
	if !strings.Contains(errs, "range") {
		t.Errorf("40000 is an integer, but: %s", errs)
	}
}

func TestHelpShowsSwitchesWithoutAValue(t *testing.T) {
	for _, command := range [][]string{{"topic", "create"}, {"topic"}, {}} {
		if help := must(t, "", append(command, "--help")...); strings.Contains(help, "[=true|false]") {
			t.Errorf("the help of %v is:\n%s", command, help)
		}
	}
}
