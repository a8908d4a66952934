package config

import (
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config/charset"
)

// minToken is the least length of a token in bytes. Wrong tokens are answered without a delay, so a
// token must be too long to be guessed.
const minToken = 20

// ReadToken returns the token in a file, without the white space around it. The error never
// contains the token.
func ReadToken(path string) (string, error) {
	raw, err := inputs.ReadRegular(path)
	if err != nil {
		return "", err
	}

	text, err := charset.Text(raw)
	token := strings.TrimSpace(text)
	isWord := !strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c > '~' })
	if err != nil || len(token) < minToken || !isWord {
		return "", fmt.Errorf("%s must have one word of at least %d ASCII characters: openssl rand -hex 32 makes one", path, minToken)
	}
	return token, nil
}
