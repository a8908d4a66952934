package kafkaenv

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/chronik-go/chronik/internal/config"
)

// The image's admin port is the first free one in this range.
const (
	firstAdminPort = 9644
	lastAdminPort  = 9659
)

// movedAdminFile has the admin address of a node that has left the default port. Each container has its own /dev/shm, which
// any user can write, even with a read-only root file system.
const movedAdminFile = "/dev/shm/chronik-admin-addr"

// AdminAddr returns the admin address of this container's node, given the configured one.
func (c *Container) AdminAddr(configured string) string {
	if !c.mayMove(configured) {
		return configured
	}
	moved, _ := os.ReadFile(filepath.Join(c.Root, movedAdminFile)) // Without the file, the port has not moved.
	return cmp.Or(string(moved), configured)
}

func (c *Container) mayMove(addr string) bool {
	return addr == adminAddr(firstAdminPort) && c.inImage()
}

// WithFreeAdminPort calls open, which opens the node. While the image's default admin port is taken, it sets the next port in n
// and calls open again. Kafka has no such port, so the files that put several brokers on the host network do not set it.
func (c *Container) WithFreeAdminPort(n *config.Node, log *slog.Logger, open func() error) error {
	if !c.mayMove(n.AdminAddr) {
		return open()
	}
	file := filepath.Join(c.Root, movedAdminFile)
	_ = os.Remove(file) // It exists only after an earlier start in this container.
	err := open()
	for port := firstAdminPort; port < lastAdminPort && isTaken(err, port); port++ {
		n.AdminAddr = adminAddr(port + 1)
		if unsaved := os.WriteFile(file, []byte(n.AdminAddr), 0o644); unsaved != nil {
			return fmt.Errorf("%w, and chronik ready could not follow a move (%w): choose a port with CHRONIK_ADMIN_ADDR", err, unsaved)
		}
		log.Warn("the admin port is in use, so the node tries the next one: choose a fixed one with CHRONIK_ADMIN_ADDR", "admin", n.AdminAddr)
		err = open()
	}
	return err
}

func adminAddr(port int) string { return address{everywhere, strconv.Itoa(port)}.String() }

// isTaken reports whether err says that another program listens on port.
func isTaken(err error, port int) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	if !ok || !errors.Is(failed, syscall.EADDRINUSE) {
		return false
	}
	addr, ok := failed.Addr.(*net.TCPAddr)
	return ok && addr.Port == port
}
