#cloud-config
# Makes a Debian or Ubuntu host a node of one cluster. Every host of the group gets this same file.
# Replace each FILL_IN first: docs/operate/cloud-init.md explains the values.

write_files:
  - path: /etc/templatecenter/config.toml
    permissions: "0644"
    content: |
      # HOST[:PORT] of the hosts: one DNS name with all their addresses, or a list.
      peers = ["FILL_IN_PEERS"]
      # The hosts found a cluster when this many respond. Later hosts join it.
      bootstrap_expect = 3
      cluster_secret_file = "/etc/templatecenter/cluster-secret"
      # Forgets a host that was deleted without leaving, unless it had the only copy of something.
      remove_absent_after = "1h"
      # For spot instances: sandboxes that are not durable do not keep such a host a member.
      # accept_sandbox_loss = true

      listen = "0.0.0.0:7330"
      # For a private network behind a load balancer that serves HTTPS. Otherwise replace this line
      # with tls_cert_file and tls_key_file.
      allow_plain_http = true
      api_token_file = "/etc/templatecenter/api-token"
      # The names by which clients reach the hosts, such as that of a load balancer.
      # allowed_hosts = ["sandboxes.example.com"]

      # Keeps guests from the metadata service, which has this file with both secrets.
      guest_network = "internet"
      # Emulation is not for untrusted code. With this line, a host without KVM runs no guests
      # at all. Without it, such a host emulates only those of the operator.
      # accelerator = "kvm"

  - path: /etc/templatecenter/cluster-secret
    permissions: "0600"
    content: FILL_IN_CLUSTER_SECRET

  - path: /etc/templatecenter/api-token
    permissions: "0600"
    content: FILL_IN_API_TOKEN

  - path: /usr/local/sbin/install-templatecenter
    permissions: "0700"
    content: |
      #!/bin/sh
      # Safe to run again after a failure.
      set -eu
      node_url='FILL_IN_NODE_URL'
      node_sha256='FILL_IN_NODE_SHA256'
      package_url='FILL_IN_PACKAGE_URL'
      package_sha256='FILL_IN_PACKAGE_SHA256'

      config=/etc/templatecenter
      if grep -l 'FILL[_]IN' "$0" "$config/config.toml" "$config/cluster-secret" "$config/api-token"; then
        echo "these files still have a placeholder of the user data" >&2
        exit 1
      fi
      export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
      export DEBIAN_FRONTEND=noninteractive
      umask 022

      case $(dpkg --print-architecture) in
        arm64) qemu=qemu-system-arm ;;
        *) qemu=qemu-system-x86 ;;
      esac
      apt-get -o Acquire::Retries=5 update
      # The image's own updates may hold the lock at the first boot.
      # Node.js needs libatomic1.
      apt-get -o Acquire::Retries=5 -o DPkg::Lock::Timeout=600 install -y --no-install-recommends \
        busybox-static ca-certificates curl libatomic1 xz-utils "$qemu"

      work=$(mktemp -d)
      trap 'rm -rf "$work"' EXIT
      download() {
        curl --fail --silent --show-error --location --retry 5 --retry-connrefused --output "$work/$1" "$2"
        echo "$3  $work/$1" | sha256sum --check
      }
      download node.tar "$node_url" "$node_sha256"
      download templatecenter.tgz "$package_url" "$package_sha256"

      # The unit finds programs only in the system's folders, and cannot read home folders.
      mkdir -p /opt/node
      tar -xf "$work/node.tar" -C /opt/node --strip-components=1 --no-same-owner
      ln -sf /opt/node/bin/node /opt/node/bin/npm /usr/local/bin/
      npm install --global --prefix /usr/local --no-audit --no-fund "$work/templatecenter.tgz"

      templatecenter install-units
      systemd-sysusers templatecenter.conf
      systemd-tmpfiles --create templatecenter.conf
      # The user did not exist when cloud-init wrote these files.
      chown templatecenter: "$config/cluster-secret" "$config/api-token"
      templatecenter config check >/dev/null
      templatecenter guest install
      systemctl daemon-reload
      systemctl enable --now templatecenter

runcmd:
  - [/usr/local/sbin/install-templatecenter]
