package main

// All other files are for Linux. Elsewhere, go test and go vet would fail for a module without a package.
