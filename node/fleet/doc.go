// Package fleet answers questions about all gateways. It asks every gateway over the peer port, this one included, and merges the
// answers into the JSON types of the admin API.
//
// A gateway that cannot be reached or does not answer in time is listed as missing, and the answer covers the others.
// A query has three parts: an rpc.Method, a method that answers it for this gateway, and one that asks all gateways and
// merges the replies.
//
// The package refuses to decide anything: routes, budgets and the pace of closing belong to package proxy.
package fleet
