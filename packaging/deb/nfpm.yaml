# packaging/dist runs nfpm in a directory that has the unpacked archive as archive/, and this
# directory as deb/. Modes are explicit, so that the package does not depend on the builder's umask.
name: stela
version: ${VERSION}
arch: ${ARCH}
section: database
priority: optional
maintainer: The Stela maintainers
homepage: https://github.com/stela-db/stela
license: Apache-2.0
description: |-
  event log server and event store with the Kafka protocol
  Stela is a replicated event log that works with Kafka clients. This package has
  the server with its command-line tools, and the example order services.
depends: [passwd]
recommends: [ca-certificates]
scripts:
  postinstall: deb/postinst
  preremove: deb/prerm
  postremove: deb/postrm
contents:
  - {src: archive/stela, dst: /usr/bin/stela, file_info: &program {mode: 0755}}
  - {src: archive/shop, dst: /usr/bin/shop, file_info: *program}
  - {src: archive/systemd/stela.service, dst: /usr/lib/systemd/system/stela.service, file_info: &text {mode: 0644}}
  - {src: archive/systemd/stela.yaml, dst: /etc/stela/stela.yaml, type: config, file_info: *text}
  - {src: archive/systemd/stela.env, dst: /etc/stela/stela.env, type: config, file_info: {mode: 0600}}
  - {src: deb/needrestart.conf, dst: /etc/needrestart/conf.d/stela.conf, type: config, file_info: *text}
  - {src: archive/completions/bash/*, dst: /usr/share/bash-completion/completions/, file_info: *text}
  - {src: archive/completions/zsh/*, dst: /usr/share/zsh/vendor-completions/, file_info: *text}
  - {src: archive/completions/fish/*, dst: /usr/share/fish/vendor_completions.d/, file_info: *text}
  - {src: archive/LICENSE, dst: /usr/share/doc/stela/copyright, file_info: *text}
  - {src: archive/THIRD-PARTY-LICENSES, dst: /usr/share/doc/stela/THIRD-PARTY-LICENSES, file_info: *text}
