package console

import (
	"html/template"
	"regexp"
	"strings"
)

// token is a piece of a text, with the class that colours it, if any.
type token struct{ Class, Text string }

// maxTokens bounds the coloured pieces of a value. The rest of it is plain.
const maxTokens = 2000

var jsonToken = regexp.MustCompile(`("(?:[^"\\]|\\.)*"?)( *:)?|-?\d[\d.eE+-]*|true|false|null`)

// colours splits indented JSON into names, strings, other values, and what lies between them.
func colours(text string) (all []token) {
	at := 0
	for _, m := range jsonToken.FindAllStringSubmatchIndex(text, maxTokens) {
		class, end := "j-literal", m[1]
		if m[4] >= 0 {
			class, end = "j-name", m[3]
		} else if m[2] >= 0 {
			class = "j-string"
		}
		all, at = append(all, token{Text: text[at:m[0]]}, token{class, text[m[0]:end]}), end
	}
	return append(all, token{Text: text[at:]})
}

// coloured returns a value as HTML, in colours if its kind is JSON. All its text is escaped.
func coloured(text, kind string) template.HTML {
	if text = lines(text); kind != "JSON" {
		return template.HTML(template.HTMLEscapeString(text))
	}
	var b strings.Builder
	for _, t := range colours(text) {
		if escaped := template.HTMLEscapeString(t.Text); t.Class == "" {
			b.WriteString(escaped)
		} else {
			b.WriteString(`<span class="` + t.Class + `">` + escaped + "</span>")
		}
	}
	return template.HTML(b.String())
}
