package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// canAsk reports whether a person can see a question and answer it. A background job cannot ask, because reading from
// its terminal would stop it.
func (a *app) canAsk() bool {
	in, ok := a.stdin.(*os.File)
	if !ok || !isTerminal(in) || !isTerminal(unguarded(a.stderr)) {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(in.Fd()), unix.TIOCGPGRP)
	return err != nil || foreground == unix.Getpgrp()
}

// ask reports whether the answer to a question is yes. An empty line and the end of the input mean no.
func (a *app) ask(ctx context.Context, question string) bool {
	fmt.Fprint(a.stderr, question, " [y/N] ")
	answer := make(chan string, 1)
	go func() { // after Ctrl-C it ends with the process
		line, _ := bufio.NewReader(a.stdin).ReadString('\n')
		answer <- line
	}()
	select {
	case <-ctx.Done():
	case line := <-answer:
		if strings.HasSuffix(line, "\n") {
			word := strings.ToLower(strings.TrimSpace(line))
			return word == "y" || word == "yes"
		}
	}
	fmt.Fprintln(a.stderr)
	return false
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}
