// Compares a guest's network and memory with 0.4.0. Both daemons and all servers are in a network
// namespace without a link, which needs root. The daemons take turns, in short rounds.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { startDaemon } from "./daemon-process.mjs";
import { inside } from "./namespaces.mjs";
import { prepareRelease } from "./release.mjs";
import { listVmProcesses, readPrivateMib } from "./sandbox-measures.mjs";
import { median, printRow } from "./table.mjs";
import { importTypeScript } from "./typescript.mjs";

const RELEASE = "df53355a";
const FLAGS = ["--log-level", "error", "--sandbox-pool-size", "0"];
const ROUND_S = "0.8";
/** For QEMU to translate the guest's code. */
const WARM_UP_S = "0.3";
/** Equal guests differ in speed by up to a tenth, so new guests take over after these rounds. */
const ROUNDS_PER_GUEST = 4;
const MIN_SPEED = 0.9;
const MAX_GROWTH_MIB = 1;
const GUEST_PORT = 9000;
const CONTENT = Buffer.alloc(2 ** 20, "content");

const RULES = {
  "without rules": [],
  "under an allow list by domain": [
    "--no-allow-internet-access",
    "--allow-out",
    "bench.example.com",
  ],
};
const KINDS = {
  download: ["A download", "MB/s"],
  upload: ["An upload", "MB/s"],
  connect: ["New outgoing connections", "a second"],
  incoming: ["Incoming connections", "a second"],
  query: ["DNS queries", "a second"],
};

/** Serves the requests of network-client.c. */
function respond(socket) {
  socket.on("error", () => undefined);
  socket.once("data", (bytes) => {
    const head = bytes.toString("latin1", 0, 20);
    if (head.startsWith("PUT")) return;
    if (!head.includes("/endless")) return void socket.end("HTTP/1.1 204 No Content\r\n\r\n");
    const send = (error) => error || socket.write(CONTENT, send);
    socket.write("HTTP/1.1 200 OK\r\n\r\n", send);
  });
}

async function createTemplate(daemon, image) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: image,
    writable_layer_size: "64Mi",
    exposed_ports: [GUEST_PORT],
    container_overrides: { resources: { cpu: "1000m", mem: "256Mi" } },
  });
  return (await daemon.finish(job)).template_id;
}

async function startGuest({ daemon, templateId }, rules, { client, namespace }) {
  const id = "bench";
  await daemon.cli("sandbox", "run", "--name", id, ...rules, templateId);
  const inGuest = (...words) => daemon.cli("exec", id, "/client", ...words);
  await daemon.cli("cp", client, `${id}:/client`);
  await inGuest("serve", String(GUEST_PORT));
  await inGuest("connect", "0");
  const sandbox = await daemon.call("GET", `/v1/sandboxes/${id}`);
  const onHost = (...words) => {
    const [program, ...args] = inside(namespace, [client, ...words]);
    return execa(program, [...args, String(sandbox.ports[GUEST_PORT].port)]);
  };
  return {
    pids: listVmProcesses(sandbox),
    measure: async (kind, seconds) =>
      Number((await (kind === "incoming" ? onHost : inGuest)(kind, seconds)).stdout),
  };
}

/** Leaves out translated code and the guest's own pages, which grow with the amount of traffic. */
function readOverheadMib({ pid }) {
  const smaps = readFileSync(`/proc/${pid}/smaps`, "utf8");
  return [...smaps.matchAll(/^\w+-\w+ (.*)[^]*?^Anonymous: +(\d+)/gm)]
    .filter(([, mapping]) => !/^rwx|\/templatecenter-bench-/.test(mapping))
    .reduce((sum, [, , kib]) => sum + Number(kib) / 1_024, 0);
}

function compareMemory(name, guests) {
  const parts = guests.map(({ pids }) => pids.map((pid) => readPrivateMib({ pid })));
  const [ours, theirs] = parts.map((all) => all.reduce((sum, mib) => sum + mib));
  const format = (all) => `${all.map((mib) => mib.toFixed(2)).join(" + ")} MiB`;
  return printRow({
    name,
    ours: format(parts[0]),
    reference: `${format(parts[1])} of release ${RELEASE}`,
    ratio: `${(ours - theirs).toFixed(2)} MiB more`,
    target: `at most ${MAX_GROWTH_MIB} MiB more`,
    met: ours - theirs <= MAX_GROWTH_MIB,
  });
}

/** QEMU has no target here, because its memory then varies by 10 MiB or more within one release. */
function compareAfterTraffic(label, guests) {
  const filters = guests.map(({ pids }) => ({ pids: pids.slice(1) }));
  const row = compareMemory(`Private memory of the filter ${label}, after all traffic`, filters);
  const qemus = guests.map(({ pids: [pid] }) => readOverheadMib({ pid }).toFixed(1));
  console.log(`  QEMU without the guest's pages: ${qemus.join(" against ")} MiB`);
  return row;
}

/** Returns the rates of both guests in each round. */
async function measureRounds(kind, guests, count) {
  for (const guest of guests) await guest.measure(kind, WARM_UP_S);
  const rounds = [];
  while (rounds.length < count) {
    const rates = [];
    for (const at of rounds.length % 2 === 0 ? [0, 1] : [1, 0])
      rates[at] = await guests[at].measure(kind, ROUND_S);
    rounds.push(rates);
  }
  return rounds;
}

function compareSpeed(kind, label, rounds) {
  const [name, unit] = KINDS[kind];
  const rates = [0, 1].map((at) => rounds.map((round) => round[at]));
  const [ours, theirs] = rates.map(median);
  // A shared host's speed drifts by a fifth within a minute, but little within one round.
  const ratio = median(rounds.map(([one, other]) => one / other));
  const row = printRow({
    name: `${name} ${label}, median of ${rounds.length} rounds`,
    ours: `${ours.toFixed(0)} ${unit}`,
    reference: `${theirs.toFixed(0)} ${unit} of release ${RELEASE}`,
    ratio: ratio.toFixed(2),
    target: `at least ${MIN_SPEED}`,
    met: ratio >= MIN_SPEED,
  });
  console.log(
    `  each run: ${rates.map((all) => all.map(Math.round).join(", ")).join(" against ")}`,
  );
  return row;
}

async function compareUnderRules(label, startGuests, count) {
  const rounds = Object.fromEntries(Object.keys(KINDS).map((kind) => [kind, []]));
  const rows = [];
  for (let done = 0; done < count; done += ROUNDS_PER_GUEST) {
    const guests = await startGuests();
    const memory = `Private memory of QEMU + filter ${label}, after one request`;
    if (done === 0) rows.push(compareMemory(memory, guests));
    for (const [kind, all] of Object.entries(rounds))
      all.push(...(await measureRounds(kind, guests, Math.min(ROUNDS_PER_GUEST, count - done))));
    if (done === 0) rows.push(compareAfterTraffic(label, guests));
  }
  return [...rows, ...Object.entries(rounds).map(([kind, all]) => compareSpeed(kind, label, all))];
}

export async function benchNetwork(rounds = "12") {
  if (!/^[1-9]\d*$/.test(rounds)) throw new Error(`network=${rounds}: give a number of rounds`);
  const release = await prepareRelease(RELEASE);
  const { openSmallInternet } = await importTypeScript("test/support/small-internet.ts");
  const { namespace, close } = await openSmallInternet({ 80: createServer(respond) });
  const dir = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const [sides, rows] = [[], []];
  try {
    const client = join(dir, "client");
    await execa("gcc", [
      "-static",
      "-O2",
      "-o",
      client,
      join(import.meta.dirname, "network-client.c"),
    ]);
    const { reference } = await assembleDemoImage(join(dir, "image"));
    for (const { main, flags = [] } of [{}, release])
      sides.push({ daemon: await startDaemon([...FLAGS, ...flags], namespace, [], main) });
    for (const side of sides) side.templateId = await createTemplate(side.daemon, reference);
    for (const [label, rules] of Object.entries(RULES)) {
      const startGuests = async () => {
        const guests = [];
        for (const side of sides) {
          await side.daemon.deleteSandboxes();
          guests.push(await startGuest(side, rules, { client, namespace }));
        }
        return guests;
      };
      rows.push(...(await compareUnderRules(label, startGuests, Number(rounds))));
    }
    return rows;
  } finally {
    for (const { daemon } of sides) await daemon.deleteSandboxes().finally(daemon.stop);
    close();
    rmSync(dir, { recursive: true, force: true });
  }
}
