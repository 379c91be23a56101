package main

import (
	"fmt"
	"io"
	"net"
	"os"

	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

// workerSessions is how many devices a worker plays. It has about as many at its brokers, and stays below 20,000 open
// files.
const workerSessions = 7500

// runWorker plays devices, and a broker at each port, with real sockets. It returns when the driver has ended.
func runWorker(driver string, ports []string) error {
	conn, err := net.Dial("unix", driver)
	if err != nil {
		return err
	}
	link := agent.NewLink(conn)
	for _, port := range ports {
		ln, err := net.Listen("tcp", "127.0.0.1:"+port)
		if err != nil {
			return err
		}
		go acceptAll(ln, func(c net.Conn) { playBroker(link, c) })
	}
	link.Send(agent.Hello, 0, uint32(os.Getpid()))
	link.Receive(func(m agent.Message) { go playDevice(link, m.Port, m.Value) })
	return nil
}

func acceptAll(ln net.Listener, serve func(net.Conn)) {
	for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
		go serve(c)
	}
}

func playDevice(link *agent.Link, port uint16, device uint32) {
	defer link.Send(agent.Closed, 0, device)
	c, err := (&net.Dialer{KeepAlive: -1}).Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return
	}
	defer c.Close()
	_, _ = c.Write(agent.AppendConnect(nil, device)) // the read fails too
	if string(readPacket(c)) == agent.Connack {
		link.Send(agent.Accepted, 0, device)
		readPacket(c)
	}
}

func playBroker(link *agent.Link, c net.Conn) {
	defer c.Close()
	_ = c.(*net.TCPConn).SetKeepAlive(false) // Go's probes every 15 s would load the machine
	device, ok := agent.ParseDevice(readPacket(c))
	if ok { // otherwise a gateway probes the broker
		link.Send(agent.AtBroker, uint16(c.LocalAddr().(*net.TCPAddr).Port), device)
	}
	_, _ = io.WriteString(c, agent.Connack) // the read fails too
	if string(readPacket(c)) != agent.Disconnect && ok {
		link.Send(agent.Will, 0, device)
	}
}

// readPacket returns nil at the end. No packet of this test has more than one length byte, or another right behind it.
func readPacket(c net.Conn) []byte {
	b := make([]byte, 2+127)
	for n := 0; n < len(b); {
		more, err := c.Read(b[n:])
		if n += more; err != nil {
			break
		} else if n >= 2 && n >= 2+int(b[1]) {
			return b[:n]
		}
	}
	return nil
}
