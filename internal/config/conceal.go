package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// This file shows placeholders in place of their values, because operators use config providers for secrets.

// published are the configs whose values are shown even if a provider has supplied them: all clients receive those.
var published = []string{"broker.rack", "listeners", "advertised.listeners"}

// concealed returns the placeholder of a config whose value must not be shown.
func (n *Node) concealed(name string) (p placeholder, ok bool) {
	p, ok = n.placeholders[name]
	return p, ok && p.failure == nil && !slices.Contains(published, name)
}

// shown returns the text to show for a value that the config with this name has supplied.
func (n *Node) shown(name, value string) string {
	if p, ok := n.concealed(name); ok {
		return p.written
	}
	return value
}

// Placeholders returns the values to show in place of those in Static, by the names of their configs.
func (n *Node) Placeholders() map[string]string {
	static := n.Static()
	written := map[string]string{}
	for name := range n.placeholders {
		p, ok := n.concealed(name)
		value, inForce := n.Kafka[name]
		inForce = inForce && value == static[name] && name != RemoteSystem // A flag may have supplied the value.
		if flag, own := ownFlags[name]; own {
			inForce = n.origins[flag] == name
		}
		if ok && inForce {
			written[name] = p.written
		}
	}
	return written
}

// Conceal returns messages about the configuration with placeholders in place of their values. The methods of Node
// that return messages have done that already.
func (n *Node) Conceal(lines []string) []string {
	lines = slices.Clone(lines)
	for i, line := range lines {
		lines[i] = n.concealIn(line, line)
	}
	return lines
}

// concealIn replaces in text the values of those configs that subject names, by their own name or by their flag's.
// Values such as 1 or true also occur in messages about other things.
func (n *Node) concealIn(text, subject string) string {
	for _, name := range slices.Sorted(maps.Keys(n.placeholders)) {
		p, ok := n.concealed(name)
		flag, own := ownFlags[name]
		named := strings.Contains(subject, name) || own && strings.Contains(subject, "--"+flag)
		if ok && named && name != "process.roles" { // No message shows the roles, but many have the word broker.
			text = replaceWords(text, spellings(name, p.resolved), p.written)
		}
	}
	return text
}

// spellings returns the forms in which messages show a config's value or its elements, the longest first.
func spellings(name, value string) []string {
	forms := []string{value}
	if d, ok := Brokers.Lookup(name); ok {
		value, _ = d.FromTyped(value) // A value that can't be converted stays as it is.
		forms = append(forms, value)
	}
	if number, err := strconv.ParseInt(value, 10, 64); err == nil {
		forms = append(forms, fmt.Sprint(number), fmt.Sprintf("%d MiB", number>>20))
	}
	if flag, own := ownFlags[name]; own {
		s := settingNamed(flag)
		asFlag, _ := asFlagValue(name, value)
		forms = append(forms, asFlag)
		if other := Default(); s.set(other, asFlag) == nil {
			forms = append(forms, s.get(other))
		}
	}
	for element := range strings.FieldsFuncSeq(value, func(r rune) bool { return r == ',' || r == ';' }) {
		forms = append(forms, strings.TrimSpace(element))
	}

	for _, form := range forms {
		for _, quoted := range []string{strconv.Quote(form), strings.TrimSuffix(clip(form), "...")} {
			forms = append(forms, quoted[1:len(quoted)-1])
		}
	}
	forms = slices.DeleteFunc(forms, func(form string) bool { return form == "" })
	slices.SortFunc(forms, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return forms
}

// replaceWords replaces each of words in text, unless it is part of a longer word. Earlier words take precedence.
func replaceWords(text string, words []string, replacement string) string {
	var out strings.Builder
	for at := 0; at < len(text); {
		found := slices.IndexFunc(words, func(word string) bool { return isWordAt(text, word, at) })
		if found < 0 {
			out.WriteByte(text[at])
			at++
			continue
		}
		out.WriteString(replacement)
		at += len(words[found])
	}
	return out.String()
}

// isWordAt reports whether text has word at an index, and not as part of a longer word or number.
func isWordAt(text, word string, at int) bool {
	inWord := func(i int) bool {
		if i < 0 || i >= len(text) {
			return false
		}
		lower := text[i] | 0x20
		return lower >= 'a' && lower <= 'z' || text[i] >= '0' && text[i] <= '9'
	}
	return strings.HasPrefix(text[at:], word) && !inWord(at-1) && !inWord(at+len(word))
}
