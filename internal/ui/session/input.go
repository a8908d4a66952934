package session

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// ReadInput returns the content of a file, or of standard input for - if stdin is given.
func ReadInput(path string, stdin io.Reader) ([]byte, error) {
	if path == "-" && stdin != nil {
		return io.ReadAll(Prompted(stdin))
	}
	return os.ReadFile(path)
}

// ReadPassword returns the first line of a file, or of standard input for -.
func ReadPassword(path string, stdin io.Reader) (string, error) {
	raw, err := ReadInput(path, stdin)
	text := ""
	if err == nil {
		text, err = config.PlainText(raw)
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
