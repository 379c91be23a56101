package client

// Revision says which fields of request bodies this package knows. A field that came after the first revision has the
// tag since:"N". A PUT replaces the fields that its client knows, and leaves later ones as they are.
const Revision = 4

// HeaderRevision is the request header in which a client names its revision. Without it, the gateway takes the latest
// revision of which the body has a field.
const HeaderRevision = "Turnout-Revision"
