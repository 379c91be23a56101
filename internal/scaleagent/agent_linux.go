package scaleagent

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"syscall"

	"github.com/turnout-mqtt/turnout/internal/seam"
)

// Install fills the seam as the driver's environment variables say. The process ends with the driver.
func Install() error {
	driver := os.Getenv("SCALE_DRIVER")
	if driver == "" {
		return nil
	}
	port, err := strconv.ParseUint(os.Getenv("SCALE_PORT"), 10, 16)
	if err != nil {
		return fmt.Errorf("read SCALE_PORT: %w", err)
	}
	conn, err := net.Dial("unix", driver)
	if err != nil {
		return fmt.Errorf("dial driver: %w", err)
	}
	link := NewLink(conn)
	link.Send(Hello, uint16(port), uint32(os.Getpid()))
	seam.MeterLoop = func(post func(func()) bool) seam.Meter {
		m := &meter{link: link, files: map[int]int{}}
		go m.probeLoop(post)
		return m
	}
	sockets := &network{link: link, carrier: syscall.Stdin}
	if os.Getenv("SCALE_SIMULATED") == "true" {
		seam.Sockets = sockets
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
	return nil
}

func beginProfile(path string) {
	pprof.StopCPUProfile()
	file, err := os.Create(path)
	if err == nil {
		err = pprof.StartCPUProfile(file)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "begin profile:", err)
	}
}
