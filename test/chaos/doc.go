// Package chaos runs the product as several hosts would, in docker containers with their own addresses, breaks it as a seeded schedule says, and judges
// what everybody wrote down meanwhile.
//
//	schedule  which faults, when, for how long: all of it from a seed
//	stand     gateways, HAProxy, broker clusters, load: up, broken, mended, down
//	nemesis   plays the schedule on the stand
//	host      the program for broker nodes, management APIs, devices, operators, webhook receiver and registry
//	history   what each of them writes down
//	checker   the judgement, also of what gateways reported
//
// TestChaos, behind the build tag chaos, puts them together; everything else is tested without docker. docs/development/chaos.md says how to run it.
package chaos
