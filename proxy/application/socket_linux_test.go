package application

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func TestRawSocketActsLikeItsConnection(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	near, far := useRawCalls(dialed).(*rawSocket), useRawCalls(accepted).(*rawSocket)
	defer near.Close()

	_ = far.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err = far.Read(make([]byte, 1))
	wantEqual(t, "timeout", errors.Is(err, os.ErrDeadlineExceeded), true)
	_ = far.SetReadDeadline(time.Time{})

	sent := bytes.Repeat([]byte("0123456"), 1<<20) // more than the socket's buffers
	go func() {
		_, _ = near.Write(sent) // the reader notices a failure
		closeWrite(near)
	}()
	got, err := io.ReadAll(far)
	wantEqual(t, "all bytes and their end", err == nil && bytes.Equal(got, sent), true)

	_ = far.Close()
	_, err = far.Write([]byte{0})
	wantEqual(t, "closed", errors.Is(err, net.ErrClosed), true)
}
