package kafkaenv

import (
	"errors"
	"log/slog"
	"net"
	"strconv"
	"syscall"

	"github.com/chronik-go/chronik/internal/config"
)

// The image's admin port is the first free one in this range.
const (
	firstAdminPort = 9644
	lastAdminPort  = 9659
)

// WithFreeAdminPort calls open, which opens the node. While the image's default admin port is taken, it sets the next port in n
// and calls open again. Kafka has no such port, so the files that put several brokers on the host network do not set it.
func (c *Container) WithFreeAdminPort(n *config.Node, log *slog.Logger, open func() error) error {
	err := open()
	if !c.inImage() || n.AdminAddr != adminAddr(firstAdminPort) {
		return err
	}
	for port := firstAdminPort; port < lastAdminPort && isTaken(err, port); port++ {
		n.AdminAddr = adminAddr(port + 1)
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
