package upgrade

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// A frame is the length of the name (1 byte), the number of descriptors (1), the length of the data (4, big endian),
// the name and the data. The descriptors travel with its first byte. No version changes this.
const (
	headerBytes  = 6
	maxFiles     = 253 // SCM_MAX_FD
	maxDataBytes = 1 << 30
)

// errNoDescriptors says that a message arrived without its descriptors. The channel remains usable.
var errNoDescriptors = errors.New("too few file descriptors; raise the limit of open files")

// message is one frame. Its data may contain keys, so it is never logged.
type message struct {
	name  string
	data  []byte
	files []int // the sender keeps its own; the receiver closes those that it gets
}

// channel is one end of a Unix stream socket.
type channel struct{ *net.UnixConn }

// newSocketPair returns two connected descriptors that no child inherits by accident.
func newSocketPair() ([2]int, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return pair, fmt.Errorf("create socket pair: %w", err)
	}
	unix.CloseOnExec(pair[0])
	unix.CloseOnExec(pair[1])
	return pair, nil
}

// openChannel takes the descriptor, unless it is no Unix socket.
func openChannel(fd int) (channel, error) {
	address, _ := unix.Getsockname(fd)
	if _, ok := address.(*unix.SockaddrUnix); !ok {
		return channel{}, fmt.Errorf("descriptor %d is not a Unix socket", fd)
	}
	file := os.NewFile(uintptr(fd), "upgrade")
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		return channel{}, err
	}
	return channel{conn.(*net.UnixConn)}, nil
}

func (c channel) writeMessage(m message) error {
	if len(m.name) > math.MaxUint8 || len(m.files) > maxFiles || len(m.data) > maxDataBytes {
		return fmt.Errorf("message %q is too large", m.name)
	}
	head := binary.BigEndian.AppendUint32([]byte{byte(len(m.name)), byte(len(m.files))}, uint32(len(m.data)))
	head = append(head, m.name...)
	var rights []byte
	if len(m.files) > 0 {
		rights = unix.UnixRights(m.files...)
	}
	n, _, err := c.WriteMsgUnix(head, rights, nil)
	if err == nil {
		_, err = (&net.Buffers{head[n:], m.data}).WriteTo(c.UnixConn)
	}
	return err
}

func (c channel) readMessage() (m message, err error) {
	head, control := make([]byte, headerBytes), make([]byte, unix.CmsgSpace(4*maxFiles))
	n, controlBytes, _, _, err := c.ReadMsgUnix(head, control)
	if err != nil {
		return m, err
	}
	defer func() {
		if err != nil {
			closeDescriptors(m.files)
			m.files = nil
		}
	}()
	controls, _ := unix.ParseSocketControlMessage(control[:controlBytes]) // the count below catches a failure
	for i := range controls {
		files, _ := unix.ParseUnixRights(&controls[i])
		m.files = append(m.files, files...)
	}
	if _, err := io.ReadFull(c, head[n:]); err != nil {
		return m, err
	}
	nameBytes, dataBytes := int(head[0]), binary.BigEndian.Uint32(head[2:])
	if dataBytes > maxDataBytes {
		return m, errors.New("malformed message")
	}
	body := make([]byte, nameBytes+int(dataBytes))
	if _, err := io.ReadFull(c, body); err != nil {
		return m, err
	}
	m.name, m.data = string(body[:nameBytes]), body[nameBytes:]
	if len(m.files) != int(head[1]) { // at its limit, a process gets only some
		return m, errNoDescriptors
	}
	return m, nil
}

func (c channel) writeReply(data []byte, err error) error {
	if err != nil {
		return c.writeMessage(message{name: replyError, data: []byte(err.Error())})
	}
	return c.writeMessage(message{name: replyOK, data: data})
}

func closeDescriptors(files []int) {
	for _, fd := range files {
		unix.Close(fd)
	}
}

// withDescriptor lends the descriptor of a socket. os.File.Fd could make the socket blocking, for both processes.
func withDescriptor(c syscall.Conn, use func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if closed := raw.Control(func(fd uintptr) { err = use(int(fd)) }); closed != nil {
		return closed
	}
	return err
}

func duplicateDescriptor(fd int) (int, error) {
	return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
}
