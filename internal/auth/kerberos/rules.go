package kerberos

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/language"
)

// Rules map principals to user names, as Kafka's sasl.kerberos.principal.to.local.rules do. The first rule that applies
// counts. testdata/rules.tsv has Kafka's answers.
type Rules []rule

// rule is DEFAULT, or RULE:[components:format](filter)s/pattern/replacement/g/L.
type rule struct {
	isDefault  bool
	components int
	format     string         // $0 is the realm, and $1 and $2 are the components
	filter     *regexp.Regexp // nil admits every name
	substitute *substitution  // nil leaves the name as it is
	letterCase string         // L, U or ""
}

var (
	ruleSyntax = regexp.MustCompile(`^RULE:\[(?<components>\d+):(?<format>[^\]]*)\](?<filter>\([^)]*\))?` +
		`(?<substitute>s/(?<pattern>[^/]*)/(?<replacement>[^/]*)/(?<all>g)?)?/?(?<case>[LU])?$`)
	parameter = regexp.MustCompile(`\$\d*`)
)

// ParseRules reads the elements of the config. It also rejects the mistakes that Kafka finds only at a login.
func ParseRules(list []string) (Rules, error) {
	var rules Rules
	for _, text := range list {
		r, err := parseRule(text)
		if err != nil {
			return nil, fmt.Errorf("the rule %.200q: %w", text, err)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func parseRule(text string) (r rule, err error) {
	if text == "DEFAULT" {
		return rule{isDefault: true}, nil
	}
	match := ruleSyntax.FindStringSubmatch(text)
	if match == nil {
		return r, errors.New("write DEFAULT or RULE:[n:format](filter)s/pattern/replacement/, with commas only between rules")
	}
	part := func(name string) string { return match[ruleSyntax.SubexpIndex(name)] }

	r = rule{format: part("format"), letterCase: part("case")}
	r.components, err = strconv.Atoi(part("components"))
	if err != nil {
		return r, err
	}
	for _, reference := range parameter.FindAllString(r.format, -1) {
		index, err := strconv.Atoi(reference[1:])
		if err != nil || index > r.components {
			return r, fmt.Errorf("its format has %s, but only $0 to $%d exist", reference, r.components)
		}
	}

	if filter := part("filter"); filter != "" {
		r.filter, err = compileJava(`\A(?:`, filter[1:len(filter)-1], `)\z`)
		if err != nil {
			return r, err
		}
	}
	if part("substitute") != "" {
		r.substitute, err = newSubstitution(part("pattern"), part("replacement"), part("all") != "")
	}
	return r, err
}

// User returns the user name of a principal. The rule DEFAULT applies to the principals of defaultRealm.
func (rules Rules) User(p Principal, defaultRealm string) (string, error) {
	parameters := append([]string{p.Realm}, p.Components...)
	if len(p.Components) < 1 || len(p.Components) > 2 || slices.ContainsFunc(parameters, isAmbiguous) {
		return "", errors.New("a principal must be NAME@REALM or NAME/HOST@REALM, without control characters")
	}

	for _, r := range rules {
		name, applies := r.apply(parameters, defaultRealm)
		switch {
		case !applies:
		case name == "" || strings.ContainsAny(name, "/@"):
			return "", fmt.Errorf("a rule makes it %q, but a name must not be empty, or contain / or @", name)
		default:
			return name, nil
		}
	}
	return "", fmt.Errorf("no rule applies, and the default realm is %s", defaultRealm)
}

// isAmbiguous reports whether a part of a principal could pass for several parts, or for several lines.
func isAmbiguous(part string) bool {
	isSeparator := func(r rune) bool { return r == '/' || r == '@' || unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) }
	return !utf8.ValidString(part) || strings.ContainsFunc(part, isSeparator)
}

func (r rule) apply(parameters []string, defaultRealm string) (name string, applies bool) {
	if r.isDefault {
		return parameters[1], parameters[0] == defaultRealm
	}
	if len(parameters)-1 != r.components {
		return "", false
	}

	name = parameter.ReplaceAllStringFunc(r.format, func(reference string) string {
		index, _ := strconv.Atoi(reference[1:]) // parseRule has checked it.
		return parameters[index]
	})
	if r.filter != nil && !r.filter.MatchString(name) {
		return "", false
	}
	if r.substitute != nil {
		name = r.substitute.apply(name)
	}

	// Unlike Java, the package strings would turn admİn into admin.
	switch r.letterCase {
	case "L":
		name = cases.Lower(language.English).String(name)
	case "U":
		name = cases.Upper(language.English).String(name)
	}
	return name, true
}
