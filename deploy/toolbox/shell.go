//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/term"
	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"
)

// stopTime is how long programs may take to end after the shell has passed a signal on.
const stopTime = time.Minute

func builtin(name string) func([]string) error {
	return func(args []string) error { return shell(append([]string{"-c", name + ` "$@"`, name}, args...)) }
}

// shell runs Bash's language from -c, a file or standard input.
func shell(args []string) error {
	options, inline, args := shellOptions(args)
	name := "sh"
	var source io.Reader = os.Stdin
	switch {
	case inline && len(args) == 0:
		return errors.New("-c needs a command")
	case inline:
		source = strings.NewReader(args[0])
		if args = args[1:]; len(args) > 0 {
			name, args = args[0], args[1:]
		}
	case len(args) > 0:
		name, args = args[0], args[1:]
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		defer file.Close()
		source = file
	default:
		if term.IsTerminal(syscall.Stdin) {
			return prompt()
		}
	}
	text, err := io.ReadAll(source)
	if err != nil {
		return err
	}
	script, err := parse(string(text), name)
	if err != nil {
		return err
	}
	return runScript(script, slices.Concat(options, []string{"--"}, args))
}

// parse reads a script, and adapts it to the interpreter.
func parse(text, name string) (*syntax.File, error) {
	script, err := syntax.NewParser().Parse(strings.NewReader(adaptSeconds(text)), name)
	if err == nil {
		syntax.Walk(script, adaptRedirects)
	}
	return script, err
}

// shellOptions returns the leading options that set takes too, and whether -c was among them.
func shellOptions(args []string) (options []string, inline bool, rest []string) {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		letters := args[0][1:]
		if args = args[1:]; letters == "-" {
			break
		}
		for _, letter := range letters {
			switch {
			case letter == 'c':
				inline = true
			case letter == 'o' && len(args) > 0:
				options = append(options, "-o", args[0])
				args = args[1:]
			case letter != 'l' && letter != 'i': // There are no profiles to read.
				options = append(options, "-"+string(letter))
			}
		}
	}
	return options, inline, args
}

// runScript passes a signal on to the script's programs and waits for them, so that a server
// stops in order however it was started.
func runScript(script *syntax.File, params []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	var running sync.RWMutex // Each program holds it for reading.
	start := func(interp.ExecHandlerFunc) interp.ExecHandlerFunc {
		return func(ctx context.Context, args []string) error {
			running.RLock()
			defer running.RUnlock()
			return interp.DefaultExecHandler(stopTime)(ctx, args)
		}
	}
	runner, err := interp.New(interp.StdIO(os.Stdin, os.Stdout, os.Stderr), interp.Params(params...),
		interp.OpenHandler(open), interp.ExecHandlers(start), interp.CallHandler(adaptCalls(finalStatement(script))))
	if err != nil {
		stop()
		return err
	}
	err = runner.Run(ctx, script)
	if ctx.Err() == nil {
		return err // Programs in the background go on.
	}
	running.Lock()
	defer running.Unlock()
	return interp.ExitStatus(128 + syscall.SIGTERM)
}

// finalStatement returns the last statement's position if the process may be replaced there. Jobs in
// the background and redirections exist only within the interpreter, and would end with it.
func finalStatement(script *syntax.File) (last syntax.Pos) {
	for _, statement := range script.Stmts {
		if _, simple := statement.Cmd.(*syntax.CallExpr); simple {
			last = statement.Pos()
		}
	}
	syntax.Walk(script, func(node syntax.Node) bool {
		if statement, ok := node.(*syntax.Stmt); ok && statement.Background {
			last = syntax.Pos{}
		}
		return true
	})
	return last
}

// adaptCalls lets exec replace the process at final, and accepts traps of signals, which the
// interpreter lacks. Scripts set them to stop their server, and runScript does that.
func adaptCalls(final syntax.Pos) interp.CallHandlerFunc {
	return func(ctx context.Context, args []string) ([]string, error) {
		call := interp.HandlerCtx(ctx)
		redirected := call.Stdin != os.Stdin || call.Stdout != os.Stdout || call.Stderr != os.Stderr
		syscall.Umask(maskOf(call.Env))
		args = adaptSecondsInCall(call.Dir, args)
		switch {
		case args[0] == "umask":
			return umask(call, args[1:]), nil
		case args[0] == "exec" && len(args) > 1 && call.Pos == final && !redirected:
			replace(call, args[1:])
		case args[0] == "trap" && len(args) > 2:
			known := slices.DeleteFunc(args[2:], func(name string) bool { return name != "EXIT" && name != "ERR" })
			if len(known) == 0 {
				return []string{"true"}, nil
			}
			return slices.Concat(args[:2], known), nil
		}
		return args, nil
	}
}

// replace returns only if it fails. The interpreter then tries the program, and reports the error.
func replace(call interp.HandlerContext, args []string) {
	var environ []string
	call.Env.Each(func(name string, _ expand.Variable) bool {
		if v := call.Env.Get(name); v.Exported && v.IsSet() {
			environ = append(environ, name+"="+v.String())
		}
		return true
	})
	slices.Sort(environ)
	if path, err := interp.LookPathDir(call.Dir, call.Env, args[0]); err == nil && os.Chdir(call.Dir) == nil {
		_ = syscall.Exec(path, args, slices.Compact(environ))
	}
}

// adaptRedirects lets exec 3<>/dev/tcp/HOST/PORT test a port, although the interpreter has only the
// three standard descriptors. The connection becomes standard input.
func adaptRedirects(node syntax.Node) bool {
	r, ok := node.(*syntax.Redirect)
	switch {
	case !ok || r.N == nil || r.N.Value < "3":
	case r.Op == syntax.RdrInOut:
		r.N = nil
		r.Op = syntax.RdrIn
	case r.Word.Lit() == "-":
		r.N = nil
		r.Op = syntax.DplIn
	}
	return true
}

// open knows Bash's /dev/tcp/HOST/PORT, and the files that provide SECONDS.
func open(ctx context.Context, path string, flag int, _ os.FileMode) (io.ReadWriteCloser, error) {
	if path == clockPath {
		return textFile(fmt.Sprint(int(time.Since(started).Seconds()))), nil
	}
	if script, ok := strings.CutPrefix(path, adaptedPath); ok {
		text, err := os.ReadFile(script)
		return textFile(adaptSeconds(string(text))), err
	}
	addr, ok := strings.CutPrefix(path, "/dev/tcp/")
	if !ok {
		mask := maskOf(interp.HandlerCtx(ctx).Env)
		syscall.Umask(mask)
		return interp.DefaultOpenHandler()(ctx, path, flag, os.FileMode(0o666&^mask))
	}
	host, port, _ := strings.Cut(addr, "/")
	conn, err := (&net.Dialer{Timeout: dialTime}).DialContext(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return nil, &os.PathError{Op: "connect", Path: path, Err: err}
	}
	return conn, nil
}
