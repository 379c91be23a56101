#!/usr/bin/env bash
# Writes a release to dist/: archives, packages, SBOM and checksums. Called by `make release`, which sets GO, VERSION, EPOCH and LDFLAGS.
# TARGETS may name fewer systems ("linux/amd64"). The same commit gives the same archives and packages.
set -euo pipefail
cd "$(dirname "$0")/../.."
nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0
cyclonedx=github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0

PACKAGE_VERSION=$(deploy/package/version.sh "$VERSION")
export PACKAGE_VERSION SOURCE_DATE_EPOCH=$EPOCH
umask 022
rm -rf dist build/release
mkdir -p dist

for target in ${TARGETS:-linux/amd64 linux/arm64 darwin/amd64 darwin/arm64}; do
	os=${target%/*} ARCH=${target#*/}
	name=turnout-$PACKAGE_VERSION-$os-$ARCH
	top=build/release/$name
	export ARCH STAGE=build/release/stage-$os-$ARCH
	mkdir -p "$top"
	CGO_ENABLED=0 GOOS=$os GOARCH=$ARCH "$GO" build -trimpath -ldflags "$LDFLAGS" -o "$top/turnout" ./cmd/turnout

	cp -R build/manual/man1 build/manual/completions "$top"
	deploy/package/copy-docs.sh "$top"
	tar --directory build/release --sort=name --mtime="@$EPOCH" --owner=0 --group=0 --numeric-owner --create "$name" | gzip -9n >"dist/$name.tar.gz"

	if [ "$os" = linux ]; then
		make --no-print-directory install DESTDIR="$STAGE" PREFIX=/usr BINARY="$top/turnout" >/dev/null
		gzip -9n "$STAGE"/usr/share/man/man1/*
		find "$STAGE" -exec touch --no-dereference --date="@$EPOCH" {} +
		for format in rpm deb; do
			if [ "$format" = deb ]; then # Debian's zsh looks for completions of packages elsewhere than Fedora's
				mv "$STAGE/usr/share/zsh/site-functions" "$STAGE/usr/share/zsh/vendor-completions"
				touch --date="@$EPOCH" "$STAGE/usr/share/zsh"
			fi
			"$GO" run "$nfpm" package --config deploy/package/nfpm.yaml --packager "$format" --target dist/
		done
	fi
	# The modules are the same for every system.
	[ -e "dist/turnout-$PACKAGE_VERSION.cdx.json" ] ||
		"$GO" run "$cyclonedx" bin -json -std -noserial -notimestamp -version "$VERSION" -output "dist/turnout-$PACKAGE_VERSION.cdx.json" "$top/turnout"
done
(cd dist && sha256sum -- * >SHA256SUMS)
ls -l dist
