package cause

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

// maxNamedAddresses bounds the addresses in one sentence.
const maxNamedAddresses = 4

// AddressError is a failed dial to one address of a name.
type AddressError struct {
	Address netip.AddrPort
	Err     error
}

// AddressErrors says why each address of a name failed.
type AddressErrors []AddressError

func (e AddressErrors) Error() string {
	return e.Describe(func(a AddressError) string { return a.Address.String() + ": " + a.Err.Error() })
}

// Unwrap returns the errors of all addresses.
func (e AddressErrors) Unwrap() (errs []error) {
	for _, a := range e {
		errs = append(errs, a.Err)
	}
	return errs
}

// Describe joins the texts for the first few addresses and counts the rest.
func (e AddressErrors) Describe(text func(AddressError) string) string {
	var texts []string
	for _, a := range e[:min(len(e), maxNamedAddresses)] {
		texts = append(texts, text(a))
	}
	if len(e) > maxNamedAddresses {
		texts = append(texts, fmt.Sprintf("%d more failed", len(e)-maxNamedAddresses))
	}
	return strings.Join(texts, "; ")
}

// Node says why a connection to a broker node failed with err. For a node with a name it also says at which addresses.
func Node(err error, l Link) Cause {
	c := nodeCause(err, l)
	if all, ok := errors.AsType[AddressErrors](err); ok {
		c.Text = l.Address + ": " + all.Describe(func(a AddressError) string {
			one := nodeCause(a.Err, Link{Address: a.Address.String()})
			if c.Reason == NoRoute || one.Reason == Resources { // many hosts have no route for one of the families
				c.Reason = one.Reason
			}
			if one.Reason == Other || one.Reason == Resources {
				return one.Text + " (at " + a.Address.String() + ")"
			}
			return one.Text
		})
	} else if l.Resolved.IsValid() {
		c.Text += " (at " + l.Resolved.String() + ")"
	}
	return c
}
