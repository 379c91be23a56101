// Package moves carries out moves of many devices to another home. What it knows of a move is in the replicated tables, so a new leader goes on where the
// last one stopped.
//
//	plan.go     what a move would do; the refusals before anything moves
//	assessment.go what a resume or a revert would cost
//	estimate.go how long a move takes
//	start.go    starts a move, and stores its list of devices
//	lead.go     the leader's duty: one worker for each move that is open or still expects devices
//	worker.go   when a worker moves devices, waits, stops itself or has finished
//	batch.go    finds the next devices and moves them at the rate
//	canaries.go tests the target with a few connected devices first
//	target.go   probes a target, and bounds the devices that are on their way to it
//	arrivals.go looks whether devices that were connected arrive
//	gateways.go waits for gateways that do not answer
//	selector.go which devices a move takes; balance.go those of a rebalance; destination.go those that must stay
//	weights.go  proposes the moves that bring clusters to their weights
//	json.go     moves as the admin API shows them
//
// A worker goes through the device records in their own order and proposes batches. The record of a moved device orders its session to be closed, which
// package proxy does at the rate of the fleet. The package opens no connections: it asks for sessions and refusals through [Fleet].
package moves
