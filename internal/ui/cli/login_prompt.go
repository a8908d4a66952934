package cli

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// promptForLogin tells the person where to log in. code is empty in the browser flow, which also opens a browser if the
// command runs at a terminal.
func promptForLogin(out io.Writer, address, code string) {
	if code != "" {
		fmt.Fprintf(out, "Open %s\nand confirm the code %s\n", address, code)
		return
	}
	fmt.Fprintf(out, "Open %s\nin a browser on this machine\n", address)

	if file, ok := printable.Raw(out).(*os.File); !ok || !session.LeadsTerminal(file) {
		return
	}
	browser := browserCommand(address)
	if err := browser.Start(); err == nil { // Without a browser, the printed address is enough.
		_ = browser.Process.Release()
	}
}

func browserCommand(address string) *exec.Cmd {
	switch runtime.GOOS {
	case "darwin":
		return exec.Command("open", address)
	case "windows":
		return exec.Command("rundll32", "url.dll,FileProtocolHandler", address)
	}
	return exec.Command("xdg-open", address)
}
