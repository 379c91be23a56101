package main

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/node"
)

const (
	applicationsFlag = "listen-applications"
	// applicationListener is the name of the flag's listener. Persistent sessions belong to it, so it must not change.
	applicationListener = "apps"
)

// applicationFlags add an application listener to those of the configuration.
type applicationFlags struct {
	address string
	users   []string
	changed func(flag string) bool
}

func addApplicationFlags(c *cobra.Command) *applicationFlags {
	f := c.Flags()
	k := &applicationFlags{changed: f.Changed}
	f.StringVar(&k.address, applicationsFlag, "",
		"`ADDRESS` for backends, host:port, plain MQTT; needs --application-user unless it is a loopback address")
	f.StringArrayVar(&k.users, "application-user", nil,
		"user `NAME` that may connect to --listen-applications; may be repeated (default on loopback: anybody)")
	return k
}

// extend adds the listener to the result of a function that loads the configuration.
func (k *applicationFlags) extend(load func() (node.Config, error)) func() (node.Config, error) {
	return func() (node.Config, error) {
		if err := k.validate(); err != nil {
			return node.Config{}, err
		}
		cfg, err := load()
		if err != nil || k.address == "" {
			return cfg, err
		}
		for _, l := range cfg.Listeners {
			switch {
			case l.Name == applicationListener:
				return cfg, usageError(fmt.Sprintf(
					"--listen-applications adds the listener %q, which the configuration already has; remove one of them", l.Name))
			case sharesPort(l.Address, k.address):
				return cfg, usageError(fmt.Sprintf(
					"--listen-applications needs a port of its own; the listener %q has %s", l.Name, l.Address))
			}
		}
		cfg.AddApplicationListener(applicationListener, k.address, k.users)
		return cfg, nil
	}
}

func (k *applicationFlags) validate() error {
	if !k.changed(applicationsFlag) {
		if k.changed("application-user") {
			return usageError("--application-user needs --listen-applications")
		}
		return nil
	}
	_, port, err := net.SplitHostPort(k.address)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	switch {
	case err != nil || strings.ContainsAny(k.address, "@/ "):
		return usageError("--listen-applications must be HOST:PORT or :PORT, such as 127.0.0.1:1885")
	case slices.ContainsFunc(k.users, func(name string) bool { return name == "" || name != strings.TrimSpace(name) }):
		return usageError("--application-user must not be empty, nor begin or end with a space")
	case len(k.users) == 0 && !onLoopback(k.address):
		return usageError("--listen-applications " + k.address + " is open to other hosts, and an application reaches every " +
			"device; name its users with --application-user, or listen on 127.0.0.1:" + port)
	}
	return nil
}

// sharesPort reports whether two listeners are certain to collide.
func sharesPort(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	isAny := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	return portA == portB && portA != "0" && (hostA == hostB || isAny(hostA) || isAny(hostB))
}

// explainError names the flag in an error about its listener.
func (k *applicationFlags) explainError(err error) error {
	if err != nil && k.address != "" && strings.Contains(err.Error(), fmt.Sprintf("listener %q", applicationListener)) {
		return fmt.Errorf("--listen-applications: %w", err)
	}
	return err
}
