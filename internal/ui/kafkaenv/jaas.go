package kafkaenv

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

var (
	// jaasToken matches a comment, a quoted text, a word, or one other character.
	jaasToken  = regexp.MustCompile(`(?s)//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^\s{};="'/]+|\S`)
	jaasEscape = regexp.MustCompile(`\\(.)`)
	// jaasModule matches the login modules that Chronik has an equivalent for.
	jaasModule = regexp.MustCompile(`^org\.apache\.kafka\.common\.security\.(plain\.Plain|scram\.Scram|oauthbearer\.OAuthBearer)LoginModule$`)
)

// jaasTokens splits the text of a JAAS configuration, and drops its comments.
func jaasTokens(text string) []string {
	return slices.DeleteFunc(jaasToken.FindAllString(text, -1), func(token string) bool {
		return strings.HasPrefix(token, "//") || strings.HasPrefix(token, "/*")
	})
}

// jaasSection returns the tokens between the braces of a JAAS section. It uses the first of names that the file has.
func jaasSection(tokens []string, names ...string) []string {
	for _, name := range names {
		for i := 1; i < len(tokens); i++ {
			if tokens[i-1] != name || tokens[i] != "{" {
				continue
			}
			if length := slices.Index(tokens[i:], "}"); length > 0 {
				return tokens[i+1 : i+length]
			}
		}
	}
	return nil
}

// jaasUsers reads entries of the form MODULE FLAG NAME=VALUE...; and returns the passwords of PLAIN's
// options user_NAME.
func jaasUsers(tokens []string) (map[string]string, error) {
	users := map[string]string{}
	for len(tokens) > 0 {
		end := slices.Index(tokens, ";")
		if end < 2 {
			return nil, errors.New("each login module needs a flag, and a semicolon at its end")
		}
		if !jaasModule.MatchString(tokens[0]) {
			return nil, errors.New("use Kafka's PlainLoginModule, ScramLoginModule or OAuthBearerLoginModule, because no other can be loaded")
		}
		for option := range slices.Chunk(tokens[2:end], 3) {
			if len(option) < 3 || option[1] != "=" {
				return nil, errors.New(`write each option as name="value"`)
			}
			if name, ok := strings.CutPrefix(unquote(option[0]), "user_"); ok && strings.HasSuffix(tokens[0], "PlainLoginModule") {
				users[name] = unquote(option[2])
			}
		}
		tokens = tokens[end+1:]
	}
	return users, nil
}

func unquote(token string) string {
	if len(token) < 2 || token[0] != '"' && token[0] != '\'' {
		return token
	}
	return jaasEscape.ReplaceAllString(token[1:len(token)-1], "$1")
}
