//go:build !linux

package application

import "net"

func setLowWater(net.Conn, int) {}

func acknowledgeSegments(net.Conn) {}
