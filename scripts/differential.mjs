// Runs test/differential in namespaces of its own: `npm run test:differential -- containers|files`.
// Neither engine can reach the host's network, and the kernel removes their processes and mounts.
import { runInNamespaces } from "./lib/namespaces.mjs";

if (process.getuid() !== 0) {
  console.error("the differential test needs root, for namespaces and dockerd");
  process.exit(2);
}
// The shell stays as process 1, which collects orphans.
const INSIDE = `ip link set lo up
file=$(mktemp); echo nameserver 127.0.0.1 >"$file"; chmod 644 "$file"
mount --bind "$file" /etc/resolv.conf; trap 'rm "$file"' EXIT; trap : INT TERM
umask 22; "$@"`;
process.exitCode = await runInNamespaces("test/differential/main.ts", INSIDE);
