package session

import (
	"fmt"
	"io"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config/charset"
)

// ReadInput returns the content of a file, or of standard input for - if stdin is given.
func ReadInput(path string, stdin io.Reader) ([]byte, error) {
	return readUpTo(inputs.MaxList, path, stdin)
}

func readUpTo(limit int64, path string, stdin io.Reader) ([]byte, error) {
	if path == "-" && stdin != nil {
		return inputs.Read("standard input", Prompted(stdin), limit)
	}
	return inputs.ReadFile(path, limit)
}

// ReadPassword returns the first line of a file, or of standard input for -.
func ReadPassword(path string, stdin io.Reader) (string, error) {
	raw, err := readUpTo(inputs.MaxSettings, path, stdin)
	text := ""
	if err == nil {
		text, err = charset.Text(raw)
	}
	if err != nil {
		return "", fmt.Errorf("reading the password in %s: %w", path, err)
	}
	line, _, _ := strings.Cut(text, "\n")
	if line = strings.TrimSuffix(line, "\r"); line == "" {
		return "", fmt.Errorf("the first line of %s, which should be a password, is empty", path)
	}
	return line, nil
}
