package agent

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"syscall"
)

// Start connects to the driver that the environment names; link is nil without one. sockets is nil unless the driver
// wants them simulated, with numbers from firstSocket. The process ends with the driver.
func Start(firstSocket int32) (link *Link, sockets *Network, err error) {
	driver := os.Getenv("SCALE_DRIVER")
	if driver == "" {
		return nil, nil, nil
	}
	port, err := strconv.ParseUint(os.Getenv("SCALE_PORT"), 10, 16)
	if err != nil {
		return nil, nil, fmt.Errorf("read SCALE_PORT: %w", err)
	}
	conn, err := net.Dial("unix", driver)
	if err != nil {
		return nil, nil, fmt.Errorf("dial driver: %w", err)
	}
	link = NewLink(conn)
	link.Send(Hello, uint16(port), uint32(os.Getpid()))
	if os.Getenv("SCALE_SIMULATED") == "true" {
		sockets = &Network{link: link, first: firstSocket, carrier: syscall.Stdin}
	}
	go func() {
		link.Receive(func(m Message) {
			if m.Kind == Connect {
				sockets.connectDevice(m.Value)
				return
			}
			beginProfile(filepath.Join(filepath.Dir(driver), fmt.Sprintf("step%d-%d.prof", m.Value, os.Getpid())))
		})
		os.Exit(1)
	}()
	return link, sockets, nil
}

// beginProfile ends the CPU profile, writes a heap profile, and begins the next CPU profile.
func beginProfile(path string) {
	pprof.StopCPUProfile()
	if heap, err := os.Create(path + ".heap"); err == nil { // the next Create reports the error
		_ = pprof.WriteHeapProfile(heap)
		_ = heap.Close()
	}
	file, err := os.Create(path)
	if err == nil {
		err = pprof.StartCPUProfile(file)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "begin profile:", err)
	}
}
