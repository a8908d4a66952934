package awk

import (
	"os/exec"
	"strings"
	"testing"
)

const input = "TOPIC LAG\norders:3  10 x\n\n# note\n audit:1\t9\nidle -"

func run(source string) (output string, status int, err error) { return runOn(input, source) }

func runOn(input, source string) (output string, status int, err error) {
	p, err := Parse(source)
	if err != nil {
		return "", 0, err
	}
	var out strings.Builder
	status, err = p.Run(&out, func(more func(string) bool) error {
		strings.SplitSeq(input, "\n")(more)
		return nil
	})
	return out.String(), status, err
}

func TestProgramsRunAsInTheMachinesAwk(t *testing.T) {
	for _, source := range []string{
		`{print $1}`, `NF {print NR": "$NF, $(NF-1)}`, `NR>1`, `!/^#/ && NF`, `$2 > 9`, `$2 > "9"`, `$3 == 0`, `length > 6; /a\/|x/`,
		`NR > 1 { sum += $2; n++ } END { print sum, sum/n, n % 3, -n * 2, unset, unset+0, 1/3, 1 " " 2+3, 7-2-1 }`,
		`BEGIN { FS = ":"; OFS = "\t"; ORS = "|" } { print $1, $2 + 0 }`,
		`BEGIN { FS = "[: ]+" } $1 ~ /^ord/ || $2 !~ "[a-z]" { print $2 }`,
		`/:/ { if (system("echo \"" $1 "\"; exit 3") != 3) exit 1 }`,
		"{\n  # comment\n  if ($2 == 10)\n print \"ten\"; else if (NF <= 1) next\n else { print (NF > 2) }\n print }",
		`/orders/ { found = 1; exit 4 } { print } END { print found, $1 }`, `END { exit !found }`,
		`{ printf "%-9s|%03d|%.1f%%\n", toupper($1), $2, $2; printf("%s\n", tolower(substr($0, 2, 3)) substr($1, 7) length($2)) }`,
		`BEGIN { FS = "[ \t]*" } { print NF, $2 }`, `BEGIN { FS = ":|:3" } { print $2 }`, `BEGIN { print "\033[1m\42\x27\a\\033" }`,
	} {
		reference := exec.Command("awk", source)
		reference.Stdin = strings.NewReader(input)
		want, err := reference.Output()
		if reference.ProcessState == nil {
			t.Fatal(err)
		}
		if got, status, err := run(source); err != nil || got != string(want) || status != reference.ProcessState.ExitCode() {
			t.Errorf("%s: got %q, %d, %v; want %q", source, got, status, err, want)
		}
		for end := range source { // No truncated program may hang or crash the parser.
			if end%7 == 0 {
				_, _ = Parse(source[:end])
			}
		}
	}
}

func TestTheRestOfTheLanguageFails(t *testing.T) {
	for _, source := range []string{
		`!seen[$0]++`, `{ print > "file" }`, `{ print $1 > "file" }`, `{ print $1 | "sort" }`, `{ $1 = ""; print }`, `{ while (0) x }`, `{ getline }`,
		`{ gsub(/a/, "") }`, `{ print sqrt(4) }`, `FNR == 1`, `/a/,/b/`, `BEGIN { RS = "" }`, `{ print n-- 1 }`, `{ --n }`, `{ print 1/0 }`,
		`{ printf "%s" }`, `{ print substr($0) }`, `/(/`, `{ print "a }`, `{`, `}`,
		`{ print sqrt (4) }`, `BEGIN { FPAT = "[^,]+" } { print $1 }`, `/\<LAG\>/`, `/\d/`, `{ print $(-1) }`,
	} {
		if got, _, err := run(source); err == nil || got != "" {
			t.Errorf("%s: got %q, %v", source, got, err)
		}
	}
}

// The machine's awk is no reference here, because its results depend on its version and the locale.
func TestLargeNumbersAndOtherCharactersSurvive(t *testing.T) {
	for _, c := range []struct{ source, line, want string }{
		{`{ printf "%d %d", $1, $2 }`, "1e19 -2.7", "10000000000000000000 -2"},
		{`{ print $1 }`, "a\u00a0b c", "a\u00a0b\n"},
		{`{ print toupper($1), substr($1, 2, 2) }`, "m\xfcller", "M\xfcLLER \xfcl\n"},
	} {
		if got, _, err := runOn(c.line, c.source); err != nil || got != c.want {
			t.Errorf("%s: got %q, %v; want %q", c.source, got, err, c.want)
		}
	}
}
