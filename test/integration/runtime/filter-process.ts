/**
 * The network filter as an ordinary process, with the test in QEMU's place. The packets have no hops
 * left, so the filter sends no datagram beyond the loopback.
 */
import { spawn } from "node:child_process";
import { on, once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { BINARIES, NETFILTER } from "../../../scripts/lib/native.mjs";
import { FilterConnection } from "../../../src/runtime/network/filter-connection.ts";
import { formatGuestRules, formatNodeRules } from "../../../src/runtime/network/filter-rules.ts";
import { parseNetwork, type GuestNetwork, type NodeNetwork } from "../../../src/domain/index.ts";
import { realClock } from "../../../src/system/clock.ts";

/** The folder of the latest filter. */
let dir = "";

function createFolder(): void {
  const created = (dir = mkdtempSync(join(tmpdir(), "tc-filter-")));
  onTestFinished(() => rmSync(created, { recursive: true }));
}

export async function open(name: string): Promise<Socket> {
  const socket = connect(join(dir, name));
  await once(socket, "connect");
  return socket;
}

export const nodeRules = (node: Partial<NodeNetwork> = {}): string =>
  formatNodeRules({ mode: "open", allow: [], deny: [], hosts: [], ...node });

/** @param commands the node's rules, and what else the filter starts with */
export async function startFilter(rules?: GuestNetwork, commands = nodeRules()) {
  createFolder();
  const filter = spawn(NETFILTER, [], { cwd: dir, stdio: ["pipe", "pipe", "inherit"] });
  // The filter ignores SIGTERM.
  onTestFinished(() => void filter.kill("SIGKILL"));
  filter.stdin.write(`${commands}${formatGuestRules(rules)}start\n`);
  await Promise.race([once(filter.stdout, "data"), once(filter, "exit")]);
  if (filter.exitCode !== null) return { filter, exitCode: filter.exitCode };
  return { filter, guest: await open("net-guest.sock"), host: await open("net-host.sock") };
}

/**
 * Starts the filter as with a VM. Node.js stands in for QEMU, with QEMU's preloaded library.
 * @param script runs when the test first writes to the process
 */
export function startWithProgram(commands: string, script: string) {
  createFolder();
  writeFileSync(join(dir, "net-rules"), `${commands}start\n`);
  const program = `for (const fd of [3, 4]) {
      const test = new net.Socket({ fd });
      test.pipe(new net.Socket({ fd: fd + 7 })).pipe(test);
    }
    process.stdin.once("readable", () => { ${script} });`;
  const command = [
    "env",
    `LD_PRELOAD=${BINARIES["open-shim"].path}`,
    process.execPath,
    "-e",
    program,
  ];
  const child = spawn(NETFILTER, command, {
    cwd: dir,
    stdio: ["pipe", "pipe", "inherit", "pipe", "pipe"],
  });
  onTestFinished(() => void child.kill());
  const [input, output, , guest, host] = child.stdio as [Socket, Socket, null, Socket, Socket];
  return { input, output, guest, host };
}

/** A script that connects the program's input and output to a server. */
export const connecting = (host: string, port: number): string =>
  `process.stdin.pipe(net.connect(${port}, "${host}").on("error", (error) => console.log(error.code))).pipe(process.stdout)`;

/** Connects as the daemon does. */
export async function control() {
  const messages: string[] = [];
  const socket = await open("net-control.sock");
  const subnets = { guest: undefined, node: undefined };
  return {
    messages,
    daemon: new FilterConnection(socket, subnets, realClock, (one) => messages.push(one)),
  };
}

export const framed = (packet: Buffer): Buffer => {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(packet.length);
  return Buffer.concat([length, packet]);
};
export const ALL = "0.0.0.0/0";
export const PING = 1;
export const TCP = 6;
export const UDP = 17;
export const SYN = 2;

export interface Sent {
  readonly from?: string;
  readonly protocol?: number;
  readonly ports?: readonly [number, number];
  readonly flags?: number;
  readonly load?: Buffer;
}
/** Builds a packet as a guest's network card sends it; the filter does not check checksums. */
export function packet(to: string, sent: Sent = {}): Buffer {
  const { from = "10.0.2.15", protocol = TCP, ports = [4_000, 80], flags = SYN } = sent;
  const isV6 = to.includes(":");
  const bytes = (address: string) => {
    const all = parseNetwork(address)?.address ?? [];
    return Buffer.from(isV6 ? all : all.slice(12));
  };
  const head = Buffer.alloc(protocol === TCP ? 20 : 8);
  head.writeUInt16BE(ports[0], 0);
  head.writeUInt16BE(ports[1], 2);
  if (protocol === PING) head.writeUInt16BE(isV6 ? 0x8000 : 0x800, 0);
  if (protocol === UDP) head.writeUInt16BE(8 + (sent.load?.length ?? 0), 4);
  if (protocol === TCP) head.writeUInt16BE((5 << 12) | flags, 12);
  const load = Buffer.concat([head, sent.load ?? Buffer.alloc(0)]);
  const ip = Buffer.alloc(isV6 ? 8 : 12);
  if (isV6) {
    ip[0] = 0x60;
    ip.writeUInt16BE(load.length, 4);
    ip[6] = protocol === PING ? 58 : protocol;
  } else {
    ip[0] = 0x45;
    ip.writeUInt16BE(20 + load.length, 2);
    ip[9] = protocol;
  }
  const ethernet = Buffer.alloc(14);
  ethernet.writeUInt16BE(isV6 ? 0x86dd : 0x0800, 12);
  return Buffer.concat([ethernet, ip, bytes(isV6 ? "fec0::15" : from), bytes(to), load]);
}

export const ARP = Buffer.from(`${"00".repeat(12)}08060001080006040001${"00".repeat(20)}`, "hex");

/** Returns the packets that come through, in their order. */
export async function passed(
  from: Socket,
  to: Socket,
  packets: readonly Buffer[],
): Promise<Buffer[]> {
  // A packet that always passes marks the end.
  for (const one of [...packets, ARP]) from.write(framed(one));
  let text = Buffer.alloc(0);
  const found: Buffer[] = [];
  // A resumed socket emits its buffered pieces in one turn, of which `once` would get only the first.
  for await (const [more] of on(to, "data") as AsyncIterable<[Buffer]>) {
    text = Buffer.concat([text, more]);
    while (text.length >= 4 && text.length >= 4 + text.readUInt32BE()) {
      const end = 4 + text.readUInt32BE();
      const one = text.subarray(4, end);
      text = text.subarray(end);
      if (one.equals(ARP)) return found;
      found.push(one);
    }
  }
  throw new Error("the socket has ended before the last packet");
}

/** Returns what the filter itself answers at once, apart from what passes. */
export async function answered(
  guest: Socket,
  host: Socket,
  packets: readonly Buffer[],
): Promise<Buffer[]> {
  guest.pause();
  await passed(guest, host, packets);
  return passed(host, guest.resume(), []);
}
