# Runs the checks, the demo, both suites and every slice on Ubuntu with real KVM.
# UNTRIED: actionlint accepts this file, but it has never run. See docs/internals/tests.md.
name: KVM

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

env:
  # The oldest supported major version.
  NODE_VERSION: "26"

jobs:
  # These steps change the host for good, so they suit only a machine that is discarded afterwards.
  # The runner's image has Chromium, and each command installs the other packages that it needs.
  # AppArmor keeps restricting user namespaces, as on an operator's Ubuntu: the daemon needs none.
  test:
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        command:
          - check
          - demo -- --exit
          - test
          - test:system
          - test:slow -- 1
          - test:slow -- 2
          - test:slow -- 3
          - test:slow -- 4
          - test:slow -- 5
          - test:slow -- 6
          - test:slow -- 7
          - test:slow -- 8
    steps:
      # Some tests run daemons as users of their own. The rule outlasts the installation of QEMU.
      - name: Let every user open /dev/kvm
        run: |
          if [ ! -c /dev/kvm ]; then
            echo "::error::This runner has no /dev/kvm, and this workflow does not emulate."
            exit 1
          fi
          echo 'KERNEL=="kvm", MODE="0666"' | sudo tee /etc/udev/rules.d/99-kvm.rules
          sudo udevadm control --reload
          sudo chmod 666 /dev/kvm

      - uses: actions/checkout@v5
        with:
          # Some tests build a released version from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ env.NODE_VERSION }}

      # The systemd unit and the tests of other users search only the standard folders.
      - name: Put Node.js and micromamba into /usr/local/bin
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/mamba" \
            --override-channels --channel conda-forge micromamba=2
          sudo ln -sf "$RUNNER_TEMP/mamba/bin/micromamba" \
            "$(dirname "$(command -v node)")"/{node,npm,npx} /usr/local/bin/

      # Unlike Debian's mirrors, Ubuntu's main mirrors lack the kernel and busybox of arm64 guests.
      - name: Add an apt source for arm64
        run: |
          sudo sed -i '/^Types:/a Architectures: amd64' /etc/apt/sources.list.d/ubuntu.sources
          sudo tee /etc/apt/sources.list.d/arm64.sources <<'END'
          Types: deb
          Architectures: arm64
          URIs: http://ports.ubuntu.com/ubuntu-ports
          Suites: noble noble-updates
          Components: main universe
          Signed-By: /usr/share/keyrings/ubuntu-archive-keyring.gpg
          END
          sudo apt-get update -qq

      # Debian roots, images and the saved memory of guests take many gigabytes.
      - name: Free disk space
        run: |
          sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/{dotnet,swift}
          df -h /

      # The test of cloud-init boots copies of this root file system as new hosts.
      - name: Remove the runner's own cloud-init settings and state
        run: sudo rm -rf /etc/cloud/cloud.cfg.d /var/lib/cloud

      # Git refuses another user's clone, and other users cannot enter the runner's home folder.
      - name: Copy the clone for root
        run: sudo cp -r "$GITHUB_WORKSPACE" /srv/clone

      # Root is needed for packages, mounts and network namespaces.
      - name: Run the command, and refuse emulation
        working-directory: /srv/clone
        env:
          COMMAND: ${{ matrix.command }}
        run: |
          read -ra words <<<"$COMMAND"
          sudo env -i HOME=/root LANG=C.UTF-8 CI=true \
            PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin \
            TEMPLATECENTER_ACCELERATOR=kvm npm run "${words[@]}"
