// Runs test/differential in namespaces of its own: `npm run test:differential -- containers|files`.
// Neither engine can reach the host's network, and the kernel removes their processes and mounts.
import { spawnSync } from "node:child_process";
import { compileProgram } from "./lib/program.mjs";

if (process.getuid() !== 0) {
  console.error("the differential test needs root, for namespaces and dockerd");
  process.exit(2);
}
// The shell stays as process 1, which collects orphans.
const INSIDE = `ip link set lo up
file=$(mktemp); echo nameserver 127.0.0.1 >"$file"; chmod 644 "$file"
mount --bind "$file" /etc/resolv.conf; trap 'rm "$file"' EXIT; trap : INT TERM
umask 22; "$@"`;
const spaces = ["--mount", "--net", "--pid", "--mount-proc", "--kill-child"];
const program = [process.execPath, await compileProgram("test/differential/main.ts")];
const args = [...spaces, "sh", "-ec", INSIDE, "sh", ...program, ...process.argv.slice(2)];
const { status, error } = spawnSync("unshare", args, { stdio: "inherit" });
if (error !== undefined) console.error(`unshare cannot be run: ${error.message}`);
process.exitCode = status ?? 1;
