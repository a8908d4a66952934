package certs

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var errTrailing = errors.New("trailing data")

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// Rules turn the subject of a certificate into the name of a client, as Kafka's
// ssl.principal.mapping.rules do (KIP-371). The first rule whose pattern matches the whole subject
// counts.
type Rules []rule

type rule struct {
	pattern *regexp.Regexp // nil is the rule DEFAULT
	name    string         // the replacement, in Go's syntax with ${1}
	fold    func(string) string
}

// ErrNoRule says that no rule matches a subject.
var ErrNoRule = errors.New("no rule matches the certificate's subject")

// group is a reference to a part of the match in Java's form: $1.
var group = regexp.MustCompile(`\$(\d)`)

// ParseRules reads rules as Kafka has them, separated by commas: DEFAULT, which is the whole
// subject, and RULE:pattern/replacement/ with L or U at its end for lower or upper case. An empty
// text stands for DEFAULT.
func ParseRules(text string) (Rules, error) {
	var out Rules
	rest := strings.TrimSpace(text)
	if rest == "" {
		return Rules{{}}, nil
	}
	for rest != "" {
		if after, ok := strings.CutPrefix(rest, "DEFAULT"); ok {
			out, rest = append(out, rule{}), after
		} else if after, ok := strings.CutPrefix(rest, "RULE:"); ok {
			parts, after, err := cutRule(after)
			if err != nil {
				return nil, err
			}
			r, err := newRule(parts[0], parts[1])
			if err != nil {
				return nil, err
			}
			switch {
			case strings.HasPrefix(after, "L"):
				r.fold, after = strings.ToLower, after[1:]
			case strings.HasPrefix(after, "U"):
				r.fold, after = strings.ToUpper, after[1:]
			}
			out, rest = append(out, r), after
		} else {
			return nil, fmt.Errorf("%.40q is neither DEFAULT nor RULE:pattern/replacement/", rest)
		}
		rest = strings.TrimSpace(rest)
		if rest == "" {
			break
		}
		if rest[0] != ',' {
			return nil, fmt.Errorf("%.40q follows a rule: rules are separated by commas", rest)
		}
		if rest = strings.TrimSpace(rest[1:]); rest == "" {
			return nil, errors.New("the list of rules ends with a comma")
		}
	}
	return out, nil
}

// cutRule splits pattern/replacement/rest. A backslash before a slash keeps the slash in the text.
func cutRule(s string) (parts [2]string, rest string, err error) {
	var b strings.Builder
	n := 0
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '\\' && i+1 < len(s):
			i++
			if s[i] != '/' {
				b.WriteByte('\\')
			}
			b.WriteByte(s[i])
		case s[i] == '/':
			parts[n] = b.String()
			b.Reset()
			if n++; n == 2 {
				return parts, s[i+1:], nil
			}
		default:
			b.WriteByte(s[i])
		}
	}
	return parts, "", fmt.Errorf("RULE:%.40s is not RULE:pattern/replacement/", s)
}

func newRule(pattern, replacement string) (rule, error) {
	re, err := regexp.Compile("^(?:" + pattern + ")$")
	if err != nil {
		return rule{}, fmt.Errorf("the pattern %.80q can't be used (it must have no look-ahead and no backreferences): %w", pattern, err)
	}
	for _, m := range group.FindAllStringSubmatch(replacement, -1) {
		if int(m[1][0]-'0') > re.NumSubexp() {
			return rule{}, fmt.Errorf("the replacement %.80q uses $%s, and the pattern has %d groups", replacement, m[1], re.NumSubexp())
		}
	}
	return rule{pattern: re, name: group.ReplaceAllString(replacement, `$${$1}`)}, nil
}

// Name returns the name of the client with this subject. The error matches ErrNoRule.
func (rs Rules) Name(subject string) (string, error) {
	for _, r := range rs {
		name := subject
		if r.pattern != nil {
			m := r.pattern.FindStringSubmatchIndex(subject)
			if m == nil {
				continue
			}
			name = string(r.pattern.ExpandString(nil, r.name, subject, m))
		}
		if r.fold != nil {
			name = r.fold(name)
		}
		return name, nil
	}
	return "", fmt.Errorf("%w: %s", ErrNoRule, subject)
}
