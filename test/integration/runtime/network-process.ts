/**
 * A driver, its guests and the servers that they reach, in a network namespace of its own. Takes
 * one call a line from its input, and answers each with a line.
 */
import { createSocket } from "node:dgram";
import { createServer } from "node:http";
import { createServer as createTcpServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import {
  toGuestNetwork,
  type DriverSnapshot,
  type GuestSpec,
  type NodeNetwork,
} from "../../../src/domain/index.ts";
import { fetchGuest, makeGuestRootfs, openDriver, webGuest } from "../../support/guest.ts";
import { DOMAINS, HOSTS, LAB_PORTS, type Calls, type Rules } from "../../support/network-lab.ts";

const [dataDir = ""] = process.argv.slice(2);
const OPEN: NodeNetwork = { mode: "open", allow: [], deny: [], hosts: [] };
let node = OPEN;
let onNodeChange = (): void => undefined;
const nodeNetwork = {
  current: () => node,
  onChange: (listener: () => void) => void (onNodeChange = listener),
};
let { driver } = await openDriver(dataDir, { nodeNetwork });
const rootfsPath = makeGuestRootfs(dataDir);
const snapshots = new Map<string, DriverSnapshot>();

/** Notes what it reaches while its template boots, before it serves. */
const SCRIPT =
  "for one in 198.51.100.7 203.0.113.9; do busybox wget -q -O - http://$one/; done > /srv/seen;" +
  "exec httpd -f -p 80 -h /srv";
const guestOf = (rules: Rules | "isolated"): GuestSpec =>
  webGuest({
    command: ["/bin/sh"],
    args: ["-c", SCRIPT],
    ...toGuestNetwork(rules === "isolated" ? {} : rules, rules === "isolated"),
  });

for (const host of HOSTS) {
  const server = createServer((_, answer) => answer.end(`${host}\n`));
  server.listen(80, host);
  serveDatagrams(host, LAB_PORTS.echo, (message) => message);
}

function serveDatagrams(host: string, port: number, respond: (message: Buffer) => Buffer): void {
  const socket = createSocket(host.includes(":") ? "udp6" : "udp4").bind(port, host);
  socket.on("message", (message, from) => socket.send(respond(message), from.port, from.address));
}

const halfOpen = { allowHalfOpen: true };
createTcpServer(halfOpen, (socket) => socket.pipe(socket)).listen(LAB_PORTS.echo);
createTcpServer(halfOpen, (socket) =>
  socket.resume().once("end", () => socket.resetAndDestroy()),
).listen(LAB_PORTS.reset);

/** Takes the datagrams of udp-flows.c. */
createSocket("udp4").bind(9, "198.51.100.7");
/** Sends without end. */
createTcpServer(halfOpen, (socket) => {
  socket.resume();
  const timer = setInterval(() => socket.write("more\n"), 20);
  socket.on("error", () => undefined).once("close", () => clearInterval(timer));
}).listen(81, "198.51.100.8");

/** Answers questions for addresses from `DOMAINS`. The header is 12 bytes, the question follows. */
function answerQuestion(question: Buffer): Buffer {
  const labels: string[] = [];
  let at = 12;
  for (; question[at] !== 0; at += 1 + question[at]!) {
    labels.push(question.toString("latin1", at + 1, at + 1 + question[at]!));
  }
  const end = at + 5;
  const address = DOMAINS[labels.join(".").toLowerCase()];
  const isFound = address !== undefined && question.readUInt16BE(at + 1) === 1;
  const head = Buffer.from(question.subarray(0, end));
  head.writeUInt16BE(address === undefined ? 0x8183 : 0x8180, 2);
  [1, isFound ? 1 : 0, 0, 0].forEach((count, n) => head.writeUInt16BE(count, 4 + 2 * n));
  const answer = [
    0xc0,
    12,
    0,
    1,
    0,
    1,
    0,
    0,
    0,
    60,
    0,
    4,
    ...(address ?? "").split(".").map(Number),
  ];
  return Buffer.concat([head, Buffer.from(isFound ? answer : [])]);
}
for (const host of ["198.51.100.53", "198.51.100.54", "2001:db8::7"])
  serveDatagrams(host, 53, answerQuestion);
createTcpServer((socket) =>
  socket.once("data", (bytes: Buffer) => {
    const answer = answerQuestion(bytes.subarray(2));
    socket.end(Buffer.concat([Buffer.of(0, answer.length), answer]));
  }),
).listen(53, "198.51.100.53");

const calls: Calls = {
  async boot(templateId, rules) {
    const dir = join(dataDir, "templates", templateId);
    const guest = guestOf(rules);
    snapshots.set(templateId, await driver.makeSnapshot({ templateId, guest, rootfsPath, dir }));
  },
  async start(sandboxId, rules, from = "tpl") {
    const dir = join(dataDir, "sandboxes", sandboxId);
    const snapshot = snapshots.get(from)!;
    const started = await driver.restore({ sandboxId, snapshot, guest: guestOf(rules), dir });
    return started.timings["running_ms"] ?? 0;
  },
  async run(sandboxId, script) {
    const guest = await driver.guest(sandboxId);
    const words = ["/bin/busybox", "timeout", "20", "/bin/sh", "-c", script];
    const process = await guest.start({ argv: words, env: [], user: "", workingDir: "/" });
    const output = process.output();
    let text = "";
    for (;;) {
      const next = await output.next();
      if (next.done === true) return { text, code: next.value.code };
      text += Buffer.from(next.value.bytes).toString();
    }
  },
  async ask(sandboxId) {
    const found = (await driver.list()).find((one) => one.sandboxId === sandboxId)!;
    return fetchGuest(found, "/note", { timeoutMs: 5_000 });
  },
  change: (sandboxId, rules) => driver.setNetwork(sandboxId, guestOf(rules)),
  async setNode(network) {
    node = { ...OPEN, ...network };
    onNodeChange();
  },
  port: async (sandboxId) =>
    (await driver.list()).find((one) => one.sandboxId === sandboxId)!.ports["80"]!.port,
  log: async (sandboxId) => Buffer.from((await driver.commandLog(sandboxId)).bytes).toString(),
  async snapshot(sandboxId, snapshotId) {
    const dir = join(dataDir, "templates", snapshotId);
    snapshots.set(snapshotId, await driver.snapshotSandbox({ sandboxId, snapshotId, dir }));
  },
  async rollback(sandboxId, to, rules) {
    await driver.rollback({ sandboxId, snapshot: snapshots.get(to)!, guest: guestOf(rules) });
  },
  async reopen() {
    await driver.close({ keepSandboxes: true });
    ({ driver } = await openDriver(dataDir, { nodeNetwork }));
  },
  warm: (templateId, rules) => driver.warm(snapshots.get(templateId)!, guestOf(rules), 1),
  stop: (sandboxId) => driver.remove(sandboxId),
  async end() {
    await driver.close({ keepSandboxes: false });
    void sleep(10).then(() => process.exit());
  },
};

process.stdout.write("ready\n");
for await (const line of createInterface({ input: process.stdin })) {
  const [id, name, ...args] = JSON.parse(line) as [number, keyof Calls, ...unknown[]];
  const call = Reflect.get(calls, name) as (...given: unknown[]) => Promise<unknown>;
  const say = (answer: object) => process.stdout.write(`${JSON.stringify({ id, ...answer })}\n`);
  call(...args).then(
    (value) => say({ value }),
    (error: unknown) => say({ error: String((error as Error).stack) }),
  );
}
