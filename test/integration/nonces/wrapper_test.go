//go:build integration && linux

package nonces

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// fault says where and how a hand-over breaks.
type fault struct {
	Request   string // the first one with this name, once sessions move
	Delivered bool   // the successor has acted on it, and its reply is lost
	Victim    string // is killed: "old" or "new". With "nobody" both live on, and each takes the other for dead
}

// plan is the content of faultFile.
type plan struct {
	fault
	Program string
}

// faultFile is in the gateway's working directory until the fault has happened.
const faultFile = "fault.json"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		var p plan
		check(json.Unmarshal(must(os.ReadFile(faultFile)), &p))
		runWrapper(p)
		return
	}
	m.Run()
}

// runWrapper stands at the gateway's path. It starts the real successor and passes messages on, up to the fault.
func runWrapper(f plan) {
	pair := must(syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0))
	old, next, oldPID := openSocket(3), openSocket(pair[0]), os.Getppid()
	child := exec.Command(f.Program, os.Args[1:]...)
	child.Stdout, child.Stderr, child.ExtraFiles = os.Stdout, os.Stderr, []*os.File{os.NewFile(uintptr(pair[1]), "")}
	check(child.Start())
	for moving := false; ; {
		request := readFrame(old)
		moving = moving || request.name == "batch" && len(request.files) > 0
		due := moving && request.name == f.Request
		if due && !f.Delivered {
			break
		}
		request.writeTo(next)
		reply := readFrame(next)
		for reply.name == "progress" {
			reply = readFrame(next)
		}
		if due {
			break
		}
		if request.name == "hello" { // so that safety does not rest on the old process killing its successor
			reply.data = regexp.MustCompile(`"pid":\d+`).ReplaceAll(reply.data, fmt.Appendf(nil, `"pid":%d`, os.Getpid()))
		}
		reply.writeTo(old)
	}
	time.Sleep(50 * time.Millisecond) // lets the owner of the sessions seal some records
	switch f.Victim {
	case "old":
		check(syscall.Kill(oldPID, syscall.SIGKILL))
		_, _ = io.Copy(io.Discard, old) // until it is dead
	case "new":
		check(child.Process.Kill())
		_ = child.Wait()
	}
	check(os.Remove(faultFile))
}

func openSocket(fd int) *net.UnixConn {
	file := os.NewFile(uintptr(fd), "")
	defer file.Close()
	return must(net.FileConn(file)).(*net.UnixConn)
}

// frame is a message of node/upgrade/channel.go.
type frame struct {
	name  string
	data  []byte
	files []int
}

func readFrame(c *net.UnixConn) (f frame) {
	head, control := make([]byte, 6), make([]byte, syscall.CmsgSpace(4*253))
	n, controlBytes, _, _, err := c.ReadMsgUnix(head, control)
	check(err)
	must(io.ReadFull(c, head[n:]))
	for _, m := range must(syscall.ParseSocketControlMessage(control[:controlBytes])) {
		f.files = append(f.files, must(syscall.ParseUnixRights(&m))...)
	}
	body := make([]byte, int(head[0])+int(binary.BigEndian.Uint32(head[2:])))
	must(io.ReadFull(c, body))
	f.name, f.data = string(body[:head[0]]), body[head[0]:]
	return f
}

// writeTo closes the wrapper's copies of the descriptors.
func (f frame) writeTo(c *net.UnixConn) {
	head := binary.BigEndian.AppendUint32([]byte{byte(len(f.name)), byte(len(f.files))}, uint32(len(f.data)))
	_, _, err := c.WriteMsgUnix(head, syscall.UnixRights(f.files...), nil)
	check(err)
	must(c.Write(append([]byte(f.name), f.data...)))
	for _, fd := range f.files {
		check(syscall.Close(fd))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
