// Package relay carries bytes between a device and its broker node once the CONNACK is known. It owns both connections of a
// [Pair] from [Session.Adopt] on and closes them; whoever started the session never touches them again.
//
// Data flows like this. Both connections live on one loop and the session is the handler of both. What was read before the
// start ([Session.Start]) goes out first, then each side's bytes go to the other, unchanged and in
// order, through the loop's buffer: 16 KiB at a time, or up to 64 KiB where the destination has room for that
// ([event.Conn.BulkBuffer]). After 64 KiB, others have their turn. What a side does not take is held by its
// connection, and the other side is not read until that has gone out: a session holds at most one buffer for each
// direction (and what TLS adds). An idle one holds none, and has no goroutine and no timer.
//
// How a session ends:
//
//   - One side ends its stream: that is passed on as a half-close, and the other direction has 30 s left. A side that
//     cannot half-close (WebSocket) has ended altogether: the other is told, and what it still sends is discarded. Toward it the
//     end has 5 s to be answered.
//   - The device leaves with a DISCONNECT: the node gets that at once and closes by itself. Only a node that has not done so after 3 s gets the
//     end of the stream. The side that closes first keeps its port for a minute, and the gateway needs its source ports.
//   - One side breaks: the other gets what came before; once its kernel has acknowledged that, or after 5 s
//     in which it acknowledges nothing (30 s in all), it is reset. A reset stays a reset, and no byte that was acknowledged is lost. Behind a
//     DISCONNECT of the device the node is not reset, or it might publish the will.
//   - One side goes while the other takes nothing: 30 s without any progress end the session.
//   - [Session.End]: if the node is to get a DISCONNECT, the device has 3 s for a sign of life first; without one, the node gets none and
//     publishes the will. The packets of the [Ending] are placed on packet boundaries, for which there is 1 s. The device gets its packet last, once its
//     node has ended. After its packet a side has 1 s to take it and to close, so that no reset overtakes the packet.
//
// A session with a [Limiter] reads its device more slowly, and answers its pings meanwhile: see throttle.go.
//
// [Owner.SessionEnded] is called exactly once, after both connections are closed.
//
// A framer follows the fixed headers of each direction, so that packets are counted and boundaries known. A stream that
// turns out not to be MQTT is carried all the same; only its bytes are counted then. The package refuses to know routes and
// refusals and to change a byte.
package relay
