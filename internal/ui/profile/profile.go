// Package profile stores named cluster addresses and credentials for the command line. Each profile is a
// file that only its owner can read, because it may hold a password.
package profile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/config/charset"
)

// DirVariable is the environment variable that names another directory for the profiles.
const DirVariable = "CHRONIK_PROFILES_DIR"

// Profile has the values of the flags with the same names. Paths are absolute.
type Profile struct {
	Brokers      string `toml:"brokers" json:"brokers"`
	CertsDir     string `toml:"certs-dir,omitempty" json:"certs_dir,omitempty"`
	User         string `toml:"user,omitempty" json:"user,omitempty"`
	PasswordFile string `toml:"password-file,omitempty" json:"password_file,omitempty"`
	Password     string `toml:"password,omitempty" json:"-"`
	TokenFile    string `toml:"token-file,omitempty" json:"token_file,omitempty"`
	TLS          bool   `toml:"tls,omitempty" json:"tls,omitempty"`
	Registry     string `toml:"registry,omitempty" json:"registry,omitempty"`

	Kerberos  bool   `toml:"kerberos,omitempty" json:"kerberos,omitempty"`
	Keytab    string `toml:"kerberos-keytab,omitempty" json:"kerberos_keytab,omitempty"`
	Principal string `toml:"kerberos-principal,omitempty" json:"kerberos_principal,omitempty"`
	Service   string `toml:"kerberos-service,omitempty" json:"kerberos_service,omitempty"`
}

func (p *Profile) paths() []*string {
	return []*string{&p.CertsDir, &p.PasswordFile, &p.TokenFile, &p.Keytab}
}

// ClearKerberos removes the settings for Kerberos, so that other credentials apply.
func (p *Profile) ClearKerberos() {
	p.Kerberos = false
	p.Keytab, p.Principal, p.Service = "", "", ""
}

// ErrUnknown is wrapped by the error for a name without a profile.
var ErrUnknown = errors.New("there is no profile")

const (
	suffix      = ".toml"
	currentFile = "current" // has the name of the profile in use
)

// MaxName is the length of the longest name of a profile.
const MaxName = 64

var validName = regexp.MustCompile(fmt.Sprintf(`^\w[\w.-]{0,%d}$`, MaxName-1))

func dir() (string, error) {
	if d := os.Getenv(DirVariable); d != "" {
		return config.ExpandHome(d), nil
	}
	d, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("%w: name a directory for profiles in %s", err, DirVariable)
	}
	return filepath.Join(d, "chronik", "profiles"), nil
}

func pathOf(name string) (string, error) {
	if !validName.MatchString(name) {
		return "", fmt.Errorf("%q is not a valid profile name: use up to 64 letters, digits, dots, hyphens and underscores", name)
	}
	d, err := dir()
	return filepath.Join(d, name+suffix), err
}

// Load reads a profile. It rejects a file that other users can write, or that holds a password and that they can read.
func Load(name string) (p Profile, err error) {
	path, err := pathOf(name)
	if err != nil {
		return p, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return p, unknown(name, err)
	}
	raw, err := inputs.ReadSettings(path)
	if err != nil {
		return p, err
	}
	text, err := charset.Text(raw)
	if err == nil {
		err = toml.NewDecoder(strings.NewReader(text)).DisallowUnknownFields().Decode(&p)
	}
	if err != nil {
		return Profile{}, fmt.Errorf("%s: %w (a profile has brokers, certs-dir, tls, user, password, password-file, token-file, "+
			"registry, kerberos, kerberos-keytab, kerberos-principal and kerberos-service)", path, err)
	}
	if mode := info.Mode(); runtime.GOOS != "windows" && (mode&0o022 != 0 || p.Password != "" && mode&0o044 != 0) {
		return Profile{}, fmt.Errorf("other users have access to the profile %s: chmod 600 %q", name, path)
	}
	for _, named := range p.paths() {
		*named = config.ExpandHome(*named)
	}
	return p, nil
}

func unknown(name string, err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w %s: chronik profile list shows all, and chronik profile set makes one", ErrUnknown, name)
	}
	return err
}

// Save creates or replaces a profile.
func Save(name string, p Profile) error {
	path, err := pathOf(name)
	switch {
	case err != nil:
		return err
	case p.Brokers == "":
		return errors.New("a profile needs --brokers")
	case p.User != "" && p.TokenFile != "":
		return errors.New("give either --user or --token-file, not both")
	case (p.User == "") != (p.Password == "" && p.PasswordFile == ""):
		return errors.New("--user and --password-file must be used together")
	}
	for _, named := range p.paths() {
		if *named != "" {
			if *named, err = filepath.Abs(*named); err != nil {
				return err
			}
		}
	}
	text, err := toml.Marshal(p)
	if err != nil {
		return err
	}
	return replace(path, text)
}

// replace writes a file atomically. The file is never readable by other users.
func replace(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*") // with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// Delete removes a profile and its tokens. If it was the default profile, there is no default afterwards.
func Delete(name string) error {
	path, err := pathOf(name)
	if err == nil && Current() == name {
		err = Use("")
	}
	if err != nil {
		return err
	}
	if err := deleteLogin(name); err != nil {
		return err
	}
	return unknown(name, os.Remove(path))
}

// Names lists the profiles.
func Names() (names []string, err error) {
	d, err := dir()
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(d)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), suffix); ok && validName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// Use sets the default profile. An empty name clears the default.
func Use(name string) error {
	d, err := dir()
	if err == nil && name != "" {
		_, err = Load(name)
	}
	if err != nil {
		return err
	}
	return replace(filepath.Join(d, currentFile), []byte(name+"\n"))
}

// Current returns the name of the profile in use. It is empty if there is none, as for a service
// that has no home directory or can't read it.
func Current() string {
	d, err := dir()
	if err != nil {
		return ""
	}
	name, _ := inputs.ReadSettings(filepath.Join(d, currentFile))
	return strings.TrimSpace(string(name))
}
