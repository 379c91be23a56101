//go:build !linux

package application

import "net"

func setLowWater(net.Conn, int32) {}

func acknowledgeSegments(net.Conn) {}

func useRawCalls(conn net.Conn) net.Conn { return conn }

func yieldProcessor() {}
