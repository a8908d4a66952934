package objstore

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config/charset"
)

// variables returns a function that looks up credentials in the environment, or in a profile of a
// file. The file is read for each request, so that credentials can be rotated while a node runs.
func variables(file, profile string) (func(name string) string, error) {
	if file == "" {
		return os.Getenv, nil
	}
	raw, err := inputs.ReadSettings(file)
	if err != nil {
		return nil, fmt.Errorf("reading the credentials: %w", err)
	}
	text, err := charset.MixedText(raw)
	if err != nil {
		return nil, fmt.Errorf("reading the credentials in %s: %w", file, err)
	}

	values, err := parseKeyFile(text).choose(profile)
	if err != nil {
		return nil, fmt.Errorf("reading the credentials: %s %w", file, err)
	}
	return func(name string) string { return values[name] }, nil
}

// keyFile is a credentials file. It is either AWS's shared credentials or config file, or has the
// assignments of a shell or of systemd's EnvironmentFile.
type keyFile struct {
	profiles []string // in the file's order
	// values are by profile, and then by name in upper case. Those outside of any profile are under "".
	values map[string]map[string]string
}

// parseKeyFile skips the lines that it does not understand, because an error must not show them.
func parseKeyFile(text string) keyFile {
	f := keyFile{values: map[string]map[string]string{"": {}}}
	profile := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		name, value, assigns := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "#"), strings.HasPrefix(line, ";"):
		case strings.HasPrefix(line, "["):
			header, _, _ := strings.Cut(line[1:], "]")
			profile = withoutKeyword(header, "profile")
			if f.values[profile] == nil {
				f.profiles = append(f.profiles, profile)
				f.values[profile] = map[string]string{}
			}
		case assigns:
			f.values[profile][strings.ToUpper(withoutKeyword(name, "export"))] = unquoted(value)
		}
	}
	return f
}

// withoutKeyword trims a text, and drops a keyword that stands before its other words.
func withoutKeyword(text, keyword string) string {
	words := strings.Fields(text)
	if len(words) > 1 && words[0] == keyword {
		words = words[1:]
	}
	return strings.Join(words, " ")
}

// unquoted returns a value without its quotes, and without a comment after it.
func unquoted(value string) string {
	value = strings.TrimSpace(value)
	if strings.HasPrefix(value, `"`) || strings.HasPrefix(value, "'") {
		inside, _, _ := strings.Cut(value[1:], value[:1])
		return inside
	}
	for _, comment := range []string{" #", "\t#", " ;", "\t;"} {
		value, _, _ = strings.Cut(value, comment)
	}
	return strings.TrimSpace(value)
}

// choose returns the values of a profile. Without a name it takes the default profile, or else the
// first one. A file without profiles has the same values for every name.
func (f keyFile) choose(profile string) (map[string]string, error) {
	wanted := cmp.Or(profile, "default")
	switch {
	case slices.Contains(f.profiles, wanted):
		return f.values[wanted], nil
	case len(f.profiles) == 0, profile == "" && len(f.values[""]) > 0:
		return f.values[""], nil
	case profile == "":
		return f.values[f.profiles[0]], nil
	}
	return nil, fmt.Errorf("has no profile %q: put one of %q into the URL, as profile=NAME", profile, f.profiles)
}
