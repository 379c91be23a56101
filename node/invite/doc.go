// Package invite gives gateways their certificates, so that nobody has to copy files.
//
// The first gateway calls [Dir.CreateAuthority] and runs an [Authority] on its peer port. The authority's key and the
// list of invites are files on that gateway. They are not in the tables, so no log, snapshot or backup has them, and
// invites work without a quorum.
//
// A [Token] has the authority's address, the SHA-256 of its certificate, and a secret. [Dir.Redeem] verifies the
// authority by that hash before it sends the secret and a certificate request. It receives a certificate and the
// gossip keys. [Dir.Renew] makes the same exchange with the old certificate in place of the secret.
//
// The package only writes files. Package peer uses them like an operator's own, and decides on membership.
package invite
