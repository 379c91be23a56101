package driver

import (
	"errors"
	"testing"
)

func TestWorse(t *testing.T) {
	a, b := error(&Error{Class: ClassUnauthorized}), error(&Error{Class: ClassUnreachable})
	if worseError(a, b) != a || worseError(b, a) != a || worseError(nil, b) != b || ClassOf(errors.New("x")) != ClassUnreachable || ClassOf(nil) != "" {
		t.Error("wrong order of classes")
	}
}
