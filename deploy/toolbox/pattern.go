//go:build unix

package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// patternToken matches a bracket expression, an escape sequence or one character.
var patternToken = regexp.MustCompile(`(?s)\[\^?\]?(?:\[:\w+:\]|[^\]])*\]|\\.|.`)

// fromBasic turns a basic regular expression into an extended one. In a basic one, most operators need a backslash, and ^, $
// and * are plain characters in the places where they make no sense as operators.
func fromBasic(basic string) (extended string) {
	tokens := patternToken.FindAllString(basic, -1)
	anchored := false // The previous token is the operator ^.
	for i, token := range tokens {
		first := i == 0 || tokens[i-1] == `\(` || tokens[i-1] == `\|`
		last := i == len(tokens)-1 || tokens[i+1] == `\)` || tokens[i+1] == `\|`
		switch {
		case slices.Contains([]string{`\(`, `\)`, `\|`, `\+`, `\?`, `\{`, `\}`}, token):
			token = token[1:]
		case strings.Contains("()|+?{}", token), token == "^" && !first, token == "$" && !last, token == "*" && (first || anchored):
			token = `\` + token
		}
		anchored = token == "^"
		extended += token
	}
	return extended
}

// compileExtended returns a pattern that prefers the longest match, as POSIX requires.
func compileExtended(text string) (*regexp.Regexp, error) {
	for _, token := range patternToken.FindAllString(text, -1) {
		if token == `\<` || token == `\>` { // Go would read them as plain characters.
			return nil, fmt.Errorf(`%s is not supported: write \b for a word boundary`, token)
		}
	}
	pattern, err := regexp.Compile(text)
	if err == nil {
		pattern.Longest()
	}
	return pattern, err
}
