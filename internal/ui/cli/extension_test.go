package cli_test

import (
	"github.com/chronik-go/chronik/internal/ui/cli"
	"github.com/chronik-go/chronik/internal/ui/table/command"
)

func init() { cli.TableCommand = command.New }
