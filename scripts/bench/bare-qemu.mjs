// Restores a snapshot with nothing but QEMU, as the reference for the daemon's restores.
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import {
  closeSync,
  copyFileSync,
  mkdtempSync,
  openSync,
  readFileSync,
  mkdirSync,
  symlinkSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { compileProgram } from "../lib/program.mjs";
import { makeDemoTemplate } from "./daemon-process.mjs";

const { MARK, REQUEST, encode } = await import(await compileProgram("src/runtime/agent/frames.ts"));
/** The descriptor at which QEMU gets the connection to the guest's agent. */
const AGENT_FD = 5;

const CAPABILITIES = ["x-ignore-shared", "events"].map((capability) => ({
  capability,
  state: true,
}));

/** A restored guest holds its programs until its agent has new entropy. */
function sendEntropy(agent) {
  const toFrame = (type, payload) => encode(payload.length, type, 0, payload);
  const entropy = randomBytes(64);
  const hello = toFrame(REQUEST.hello, encode(randomBytes(8), 0n));
  // The empty values leave the guest's time, host name and files as they are.
  const renewal = toFrame(REQUEST.renew, encode(0n, 0n, entropy.length, entropy, "", 0));
  agent.resume().write(Buffer.concat([MARK, hello, renewal]));
}

/** Loads the state from descriptor 3. Resolves with the time when the guest runs, and its port. */
async function load(channel) {
  const send = (execute, args = {}, id = execute) =>
    channel.write(`${JSON.stringify({ execute, arguments: args, id })}\n`);
  send("qmp_capabilities");
  send("migrate-set-capabilities", { capabilities: CAPABILITIES });
  send("migrate-incoming", { uri: "file:/proc/self/fd/3" }, "by name");
  let runningAt;
  for await (const line of createInterface({ input: channel })) {
    const { id, error, data, return: result } = JSON.parse(line);
    // QEMU reads files by name since 8.2.
    if (error !== undefined && id === "by name") send("migrate-incoming", { uri: "fd:3" });
    else if (error !== undefined) throw new Error(`QEMU refused ${id}: ${error.desc}`);
    else if (data?.status === "completed") send("cont");
    else if (id === "cont") {
      runningAt = performance.now();
      send("human-monitor-command", { "command-line": "info usernet" }, "ports");
    } else if (id === "ports") {
      return { runningAt, port: Number(/HOST_FORWARD\]\s+\d+\s+\S+\s+(\d+)/.exec(result)[1]) };
    }
  }
  throw new Error("QEMU ended before its guest ran");
}

/** QEMU alone restores only a whole memory. No base snapshot has this size, so the image boots. */
export const makeBootedTemplate = (daemon, reference) =>
  makeDemoTemplate(daemon, reference, "1Gi", "264Mi");

/**
 * Takes the command line of a running sandbox. The returned function prepares a VM's folder and
 * disk, so that only QEMU's own work is left for `start`.
 * @param rootfs the template's root filesystem as a file, in place of the disk server
 */
export function bareQemu(pid, work, rootfs) {
  const file = { driver: "file", filename: rootfs, locking: "off", "drop-cache": false };
  const rootfsNode = { driver: "raw", "node-name": "rootfs", "read-only": true, file };
  const [program, ...args] = readFileSync(`/proc/${pid}/cmdline`, "utf8")
    .replace(/\{"driver":"nbd"[^\0]*/, () => JSON.stringify(rootfsNode))
    // Without the filter, the user-mode network is on the card's hub.
    .replace(/-netdev\0[^\0]*id=filter-[^\0]*\0/g, "")
    .replace("hubid=1,netdev=net", "hubid=0,netdev=net")
    // The bench connects to the agent before QEMU starts, in place of the daemon.
    .replace(/id=agent,[^\0]*/, `id=agent,fd=${AGENT_FD}`)
    // Only the preloaded library uses this monitor, whose socket comes from the launcher.
    .replace(/-chardev\0socket,id=own,[^\0]*\0-qmp\0chardev:own\0/, "")
    // Without the launcher, QEMU creates its listeners itself.
    .replace(/,fd=(\d+),server=on/g, ",path=$1.sock,server=on")
    // The snapshot was made on this host, so the host's firmware has the right size.
    .replace("-bios\0firmware\0", "")
    .split("\0")
    .slice(0, -1);
  const snapshot = dirname(JSON.parse(args[args.indexOf("-object") + 1])["mem-path"]);
  const overlay = join(work, "empty.qcow2");
  const disk = `/proc/${pid}/cwd/disk`;
  const {
    size_bytes,
    files: [top, ...layers],
  } = JSON.parse(readFileSync(join(disk, "index.json"), "utf8"));
  execFileSync("qemu-img", ["create", "-q", "-f", "qcow2", overlay, String(size_bytes)]);
  return () => {
    const cwd = mkdtempSync(join(work, "vm-"));
    mkdirSync(join(cwd, "disk/overlays"), { recursive: true });
    copyFileSync(overlay, join(cwd, "disk", top.name));
    for (const { name } of layers)
      symlinkSync(join(snapshot, "disk", name), join(cwd, "disk", name));
    const state = openSync(join(snapshot, "state"), "r");
    /** @type {import("node:child_process").StdioOptions} */
    const stdio = ["ignore", "ignore", "pipe", state, "pipe", "pipe"];
    let child;
    let ended;
    return {
      start() {
        // A session of its own, as sandboxes have: the kernel shares processor time by sessions.
        child = spawn(program, args, { cwd, stdio, detached: true });
        ended = once(child, "exit");
        for (const channel of child.stdio.slice(4)) channel.on("error", () => undefined);
        sendEntropy(child.stdio.at(AGENT_FD));
        const messages = text(child.stderr);
        return load(child.stdio[4]).catch(async (cause) => {
          child.kill("SIGKILL");
          throw new Error(`bare QEMU did not restore the guest: ${await messages}`, { cause });
        });
      },
      async stop() {
        closeSync(state);
        child?.kill("SIGKILL");
        await ended;
      },
    };
  };
}
