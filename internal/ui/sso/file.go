package sso

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// maxFileBytes bounds a token file and the console's response.
const maxFileBytes = 1 << 20

var (
	bearerPrefix = regexp.MustCompile(`(?i)^(authorization:\s*)?bearer\s+`)
	bearerToken  = regexp.MustCompile(`^[\w.~+/-]+=*$`) // RFC 6750, section 2.1
	lineBreaks   = strings.NewReplacer("\r", "", "\n", "")
	errNoToken   = errors.New("the file has no token: it should hold only the token, or the identity provider's JSON response")
)

// File is a file with a token, which another program may replace at any time. It is safe for concurrent use.
type File struct {
	Path string

	mu   sync.Mutex
	last string
	pipe bool // A pipe can be read only once.
}

// Token reads the file. It returns the previous token if the file has none now, as while a script rewrites it.
// Errors never contain the file's content.
func (f *File) Token() (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pipe {
		return f.last, nil
	}
	err := f.read()
	switch {
	case f.last != "":
		return f.last, nil
	case strings.HasPrefix(f.Path, "eyJ"): // Every JWT begins like this.
		return "", errors.New("--token-file takes the path of a file, not the token itself")
	}
	return "", fmt.Errorf("--token-file %s: %w", f.Path, err)
}

func (f *File) read() error {
	file, err := os.Open(f.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	raw, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err != nil {
		return err
	}
	token, err := parseToken(raw)
	if err != nil {
		return err
	}
	f.last = token
	f.pipe = !info.Mode().IsRegular()
	return nil
}

// parseToken finds the token in a file as editors, shells, curl and jq write it.
func parseToken(raw []byte) (string, error) {
	text, err := charset.Text(raw)
	if err != nil {
		return "", err
	}
	var response struct {
		ID     string `json:"id_token"`
		Access string `json:"access_token"`
	}
	if json.Unmarshal([]byte(text), &response) == nil { // This includes null, which jq prints for a missing field.
		text = cmp.Or(response.ID, response.Access)
	}
	text = strings.Trim(strings.TrimSpace(text), `"'`)
	text = lineBreaks.Replace(bearerPrefix.ReplaceAllString(text, ""))
	if len(raw) > maxFileBytes || !bearerToken.MatchString(text) {
		return "", errNoToken
	}
	return text, nil
}
