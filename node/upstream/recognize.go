package upstream

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// product is a broker that can be recognised by its management API.
type product struct{ driver, title string }

func listProducts() []product {
	return []product{
		{fsm.DriverEMQX, "EMQX 5 or 6"}, {fsm.DriverRabbitMQ, "RabbitMQ"},
		{fsm.DriverEMQX4, "EMQX 4"}, {fsm.DriverVerneMQ, "VerneMQ"},
	}
}

// RecognizeDriver returns the driver for the product at the management URLs, "" if it recognises none. It asks all
// URLs at the same time, and returns within seconds.
func (c *Checker) RecognizeDriver(ctx context.Context, spec fsm.ClusterSpec) string {
	h := driver.NewHTTPClient(c.guard)
	defer h.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, c.limits.all)
	defer cancel()
	found := make(chan product, len(spec.ManagementURLs))
	for _, raw := range spec.ManagementURLs {
		wg.Go(func() { found <- c.recognizeURL(ctx, h, spec, raw) })
	}
	for range spec.ManagementURLs {
		if p := <-found; p.driver != "" {
			return p.driver
		}
	}
	return ""
}

// recognizeURL lets one driver after the other list the nodes. With a wrong credential, a product still shows by asking
// for one at its own path only.
func (c *Checker) recognizeURL(ctx context.Context, h *driver.HTTPClient, spec fsm.ClusterSpec, raw string) product {
	var refusing []product
	for _, p := range listProducts() {
		spec.Driver, spec.ManagementURLs = p.driver, []string{raw}
		switch _, err := c.drivers.NewDriver(spec, h).Members(ctx, nil); driver.ClassOf(err) {
		case "":
			return p
		case driver.ClassUnauthorized:
			refusing = append(refusing, p)
		case driver.ClassUnreachable, driver.ClassRefusedAddress, driver.ClassNoCredential:
			return product{} // the same for every driver
		}
	}
	if len(refusing) == 1 {
		return refusing[0]
	}
	return product{}
}

// explainBadAnswer says what to do about a server that the spec's driver does not understand.
func (c *Checker) explainBadAnswer(ctx context.Context, h *driver.HTTPClient, spec fsm.ClusterSpec, why string) string {
	if p := c.recognizeURL(ctx, h, spec, spec.ManagementURLs[0]); p.driver != "" && p.driver != spec.Driver {
		return fmt.Sprintf("this is %s; use --driver %s", p.title, p.driver)
	}
	var titles []string
	for _, p := range listProducts() {
		titles = append(titles, p.title)
	}
	return fmt.Sprintf("%s; Turnout knows the management APIs of %s; for other brokers use --node NAME=HOST:PORT "+
		"or the URL dns://NAME", why, strings.Join(titles, ", "))
}
