package session

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/base/printable"
)

// Consent is the flag --execute of commands whose effect can't be undone. Without it such a command only shows its
// plan, and fails. A command that is often harmless needs the flag only if it would lose something.
type Consent struct {
	Given bool // the flag was given, as true or false
	Yes   bool
	Dry   bool // --dry-run was given
}

var _ pflag.Value = (*Consent)(nil)

func (c *Consent) String() string { return strconv.FormatBool(c.Yes) }
func (c *Consent) Type() string   { return "bool" }

// Set implements pflag.Value.
func (c *Consent) Set(text string) (err error) {
	c.Given = true
	c.Yes, err = strconv.ParseBool(text)
	return err
}

// ConsentHelp explains --execute in the help of a command.
const ConsentHelp = "This can't be undone, so the command only shows its plan, unless you pass --execute."

// Flag adds --execute to the flags of a command.
func (c *Consent) Flag(f *pflag.FlagSet) {
	f.VarPF(c, "execute", "", "apply the change; --execute=false is a dry run").NoOptDefVal = "true"
}

// DryFlag adds --dry-run to the flags of a command.
func (c *Consent) DryFlag(f *pflag.FlagSet) {
	f.BoolVar(&c.Dry, "dry-run", false, "validate the request without applying it")
}

// ErrNotExecuted is the error of a command that has only shown its plan.
var ErrNotExecuted = errors.New("nothing was changed: --execute does it")

// Warn prints a warning to standard error.
func (s *Session) Warn(text string) { fmt.Fprintln(s.Errs, "warning: "+printable.Line(text)) }

// TypedByHand reports whether a person typed the command: its input is a terminal, and it leads its
// own process group. Interactive shells give each command a process group; the commands of a script
// that was started at a terminal share the script's.
func TypedByHand(in io.Reader) bool {
	f, ok := in.(*os.File)
	return ok && LeadsTerminal(f)
}
