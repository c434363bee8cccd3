/** The lines by which `/etc/os-release` names the distributions that lack a suitable QEMU. */
export const WITHOUT_QEMU_PACKAGE = [
  'ID="rhel"\nID_LIKE="fedora"',
  'ID="rocky"\nID_LIKE="rhel centos fedora"',
  'ID="ol"\nID_LIKE="fedora"',
  'ID="amzn"\nID_LIKE="fedora"',
];

/** A program that responds like a QEMU that was built with few machine types. */
export const REDUCED_QEMU = `#!/bin/sh
case $1 in
  --version) echo "QEMU emulator version 9.1.0" ;;
  *) printf "Supported machines are:\\nq35   PC\\nvirt  ARM\\n" ;;
esac`;
