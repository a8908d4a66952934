package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/ini.v1"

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

	values, err := readProfile(text, profile)
	if err != nil {
		return nil, fmt.Errorf("reading the credentials: %s %w", file, err)
	}
	return func(name string) string { return values[name] }, nil
}

// keyword matches the words that a shell puts before a name, and AWS's config file before a profile.
var keyword = regexp.MustCompile(`(?m)^ *(?:export|(\[) *profile) +`)

var keyFileSyntax = ini.LoadOptions{KeyValueDelimiters: "=", SkipUnrecognizableLines: true, IgnoreContinuation: true,
	SpaceBeforeInlineComment: true, UnescapeValueDoubleQuotes: true}

// readProfile returns the values of a profile, by their names in upper case. The text is either AWS's shared
// credentials or config file, or has the assignments of a shell or of systemd's EnvironmentFile. Without a name it
// takes the default profile, or else the first one. A file without profiles has the same values for every name.
func readProfile(text, profile string) (map[string]string, error) {
	// The library knows neither a tab before a comment, nor a shell's semicolon behind single quotes.
	text = strings.NewReplacer("\t", " ", "';", "'").Replace(text)
	text = keyword.ReplaceAllString(text, "$1")
	file, err := ini.LoadSources(keyFileSyntax, []byte(text))
	if err != nil { // It would show the line, which may have a secret.
		return nil, errors.New("has a quote or a bracket that is not closed")
	}

	profiles := file.SectionStrings()[1:] // The first section has the lines above any profile.
	section := cmp.Or(profile, "default")
	switch {
	case slices.Contains(profiles, section):
	case len(profiles) == 0, profile == "" && len(file.Section("").Keys()) > 0:
		section = ""
	case profile == "":
		section = profiles[0]
	default:
		return nil, fmt.Errorf("has no profile %q: put one of %q into the URL, as profile=NAME", profile, profiles)
	}

	values := map[string]string{}
	for _, key := range file.Section(section).Keys() {
		values[strings.ToUpper(key.Name())] = key.Value()
	}
	return values, nil
}
