// Package console uses the web console as people do: in Chromium, at two sizes of the window, against three gateways with brokers. It knows the pages by what
// they show, never by their markup.
package console
