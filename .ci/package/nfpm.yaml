# The packages of Linux distributions, made by .ci/release.
name: g2g
version: ${VERSION}
arch: ${MACHINE}
maintainer: The g2g project <g2g@example.invalid>
description: Secure gossip network for gRPC programs
homepage: https://github.com/g2g-net/g2g
license: Apache-2.0
section: net
umask: 0o022
contents:
  - {src: "${BINARY}", dst: /usr/bin/g2g, expand: true, file_info: {mode: 0755}}
  - {src: "${FILES}/g2g.service", dst: /usr/lib/systemd/system/g2g.service, expand: true}
  - {src: "${FILES}/man/man1/*", dst: /usr/share/man/man1/, expand: true}
  - {src: "${FILES}/man/man7/*", dst: /usr/share/man/man7/, expand: true}
  - {src: "${FILES}/completions/g2g", dst: /usr/share/bash-completion/completions/g2g, expand: true}
  - {src: "${FILES}/completions/_g2g", dst: /usr/share/zsh/vendor-completions/_g2g, expand: true, packager: deb}
  - {src: "${FILES}/completions/_g2g", dst: /usr/share/zsh/site-functions/_g2g, expand: true, packager: rpm}
  - {src: "${FILES}/completions/g2g.fish", dst: /usr/share/fish/vendor_completions.d/g2g.fish, expand: true}
  - {src: LICENSE, dst: /usr/share/doc/g2g/copyright}
scripts:
  preinstall: .ci/package/preinstall
  postinstall: .ci/package/postinstall
  preremove: .ci/package/preremove
  postremove: .ci/package/postremove
overrides:
  deb: {depends: [passwd, init-system-helpers]}
  rpm: {depends: [shadow-utils, util-linux]}
