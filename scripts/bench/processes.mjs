// Compares commands and files of a sandbox with ssh into the same guest, and measures what idle
// sandboxes cost their host.
import { execFileSync, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { assembleOciLayout } from "../lib/oci-layout.mjs";
import { makeDemoTemplate, startDaemon } from "./daemon-process.mjs";
import { readCpuS } from "./processor-time.mjs";
import { median, printRow } from "./table.mjs";

/** @import { LayerEntry } from "../lib/oci-layout.mjs" */

const RUNS = 30;
const FILE_BYTES = 100_000_000;
const IDLE_SANDBOXES = 5;
const IDLE_MS = 30_000;

/** An image with dropbear, which lets in whoever has the key. */
async function assembleSshImage(dir, publicKey) {
  const libraries = execFileSync("ldd", ["/usr/sbin/dropbear"])
    .toString()
    .match(/\/\S+/g)
    .filter((path) => path.startsWith("/"));
  /** @returns {LayerEntry} */
  const file = (path, content, mode = 0o755) => ({ path, type: "file", mode, content });
  /** @returns {LayerEntry} */
  const folder = (path, mode = 0o755) => ({ path, type: "directory", mode });
  /** @returns {LayerEntry} */
  const link = (path, target) => ({ path, type: "symlink", mode: 0o777, target });
  const folders = new Set(["bin", "etc", "etc/dropbear", "usr", "usr/sbin", "tmp"]);
  for (const path of libraries) {
    const parts = path.slice(1).split("/").slice(0, -1);
    parts.forEach((_, at) => folders.add(parts.slice(0, at + 1).join("/")));
  }
  await assembleOciLayout(dir, {
    tag: "ssh",
    layers: [
      {
        entries: [
          ...[...folders].sort().map((path) => folder(path)),
          ...[folder("root", 0o700), folder("root/.ssh", 0o700)],
          file("bin/busybox", readFileSync("/bin/busybox")),
          ...["sh", "cat", "true"].map((name) => link(`bin/${name}`, "busybox")),
          file("usr/sbin/dropbear", readFileSync("/usr/sbin/dropbear")),
          ...libraries.map((path) => file(path.slice(1), readFileSync(path))),
          file("etc/passwd", "root:x:0:0:root:/root:/bin/sh\n", 0o644),
          file("etc/shells", "/bin/sh\n", 0o644),
          file("root/.ssh/authorized_keys", publicKey, 0o600),
        ],
      },
    ],
    config: {
      Entrypoint: ["/usr/sbin/dropbear", "-F", "-E", "-R", "-p", "22"],
      Env: ["PATH=/usr/sbin:/bin"],
    },
  });
  return `oci:${dir}:ssh`;
}

async function timed(work) {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

async function medianTime(work) {
  const times = [];
  for (let run = 0; run <= RUNS; run++) times.push(await timed(work));
  return median(times.slice(1));
}

async function compare(daemon, sandbox, ssh) {
  const url = `${daemon.url}/v1/sandboxes/${sandbox.sandbox_id}`;
  const headers = { "content-type": "application/json" };
  const body = JSON.stringify({ command: ["true"] });
  const run = async () => {
    const response = await fetch(`${url}/processes`, { method: "POST", headers, body });
    if (!(await response.text()).includes('"exited":{"code":0')) throw new Error("it failed");
  };
  const ours = await medianTime(run);
  const theirs = await medianTime(() => Promise.resolve(ssh(["true"])));
  const bytes = randomBytes(FILE_BYTES);
  const put = () => fetch(`${url}/files?path=/tmp/a`, { method: "PUT", body: bytes });
  const get = async () => (await fetch(`${url}/files?path=/tmp/a`)).arrayBuffer();
  const rate = (ms) => FILE_BYTES / 1_000 / ms;
  const [putRate, getRate] = [rate(await timed(put)), rate(await timed(get))];
  const toSsh = rate(await timed(() => Promise.resolve(ssh(["cat > /tmp/b"], bytes))));
  const fromSsh = rate(await timed(() => Promise.resolve(ssh(["cat /tmp/b"]))));
  const row = (name, own, other, unit, isBetter) =>
    printRow({
      name,
      ours: `${own.toFixed(1)} ${unit}`,
      reference: `${other.toFixed(1)} ${unit}`,
      ratio: (unit === "ms" ? other / own : own / other).toFixed(1),
      target: "at least as fast",
      met: isBetter,
    });
  return [
    row("A command from start to end, against ssh", ours, theirs, "ms", ours <= theirs),
    row("100 MB into a sandbox, against ssh", putRate, toSsh, "MB/s", putRate >= toSsh),
    row("100 MB out of a sandbox, against ssh", getRate, fromSsh, "MB/s", getRate >= fromSsh),
  ];
}

async function idle(daemon, template_id) {
  const sandboxes = [];
  for (let n = 0; n < IDLE_SANDBOXES; n++) {
    sandboxes.push(await daemon.call("POST", "/v1/sandboxes", { template_id }));
  }
  await sleep(5_000);
  const used = () => sandboxes.reduce((sum, { pid }) => sum + readCpuS(pid), 0);
  const before = used();
  await sleep(IDLE_MS);
  const percent = (100 * (used() - before)) / (IDLE_MS / 1_000) / IDLE_SANDBOXES;
  return printRow({
    name: `Processor time of an idle sandbox, over 30 s, average of ${IDLE_SANDBOXES}`,
    ours: `${percent.toFixed(2)} % of a core`,
    ratio: `${percent.toFixed(2)} %`,
    target: "below 0.5 %",
    met: percent < 0.5,
  });
}

export async function benchProcesses() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const key = join(work, "key");
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", key]);
  const reference = await assembleSshImage(join(work, "image"), readFileSync(`${key}.pub`));
  const daemon = await startDaemon();
  try {
    const job = await daemon.call("POST", "/v1/templates/from-image", {
      source_image_ref: reference,
      writable_layer_size: "512Mi",
      exposed_ports: [22],
      container_overrides: { resources: { cpu: "1000m", mem: "256Mi" }, probe: { port: 22 } },
    });
    const template = await daemon.finish(job);
    const sandbox = await daemon.call("POST", "/v1/sandboxes", {
      template_id: template.template_id,
    });
    // One connection for all commands, which is the faster way.
    const options = ["StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR"];
    options.push("ControlMaster=auto", "ControlPersist=60", `ControlPath=${join(work, "control")}`);
    const { host, port } = sandbox.ports["22"];
    const ssh = (argv, input) => {
      const set = options.flatMap((option) => ["-o", option]);
      const args = [...set, "-i", key, "-p", String(port), `root@${host}`, ...argv];
      const done = spawnSync("ssh", args, { input, maxBuffer: 2 * FILE_BYTES });
      if (done.status !== 0) throw new Error(`ssh: ${String(done.stderr)}`);
    };
    const rows = await compare(daemon, sandbox, ssh);
    ssh(["-O", "exit"]);
    // Node.js learns only now that connections have ended while ssh blocked it.
    await sleep(100);
    await daemon.call("DELETE", `/v1/sandboxes/${sandbox.sandbox_id}`);
    const { reference: demo } = await assembleDemoImage(join(work, "demo"));
    const { template_id } = await makeDemoTemplate(daemon, demo);
    return [...rows, await idle(daemon, template_id)];
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
