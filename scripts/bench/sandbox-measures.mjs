// Measurements of sandboxes that `run` compares with a release, and `quick` reports for a host.
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { run } from "./daemon-process.mjs";
import { readCpuS } from "./processor-time.mjs";
import { untilPoolIsIdle } from "./warm-pool.mjs";

const MIB = 2 ** 20;

export async function time(work) {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

export const post = (daemon, { sandbox_id }, action, body = {}) =>
  daemon.call("POST", `/v1/sandboxes/${sandbox_id}/${action}`, body);

/** @returns the request for a sandbox of the image, as `run` sends it */
export async function convertImage(daemon, image) {
  const found = await daemon.call("POST", "/v1/images/template", { image });
  if (found.job_id !== undefined) await daemon.finish(found);
  return { template_id: found.template_id, idle: true };
}

export async function startUntilOutput(daemon, request) {
  const sandbox = await daemon.call("POST", "/v1/sandboxes", request);
  await run(daemon, sandbox, "echo");
  return sandbox;
}

/** Leaves out the only mappings that are writable and executable, which hold translated code. */
export function readPrivateMib({ pid }) {
  const mappings = readFileSync(`/proc/${pid}/smaps`, "utf8").matchAll(
    /^\w+-\w+ (\S+)[^]*?^Anonymous: +(\d+)/gm,
  );
  return [...mappings].reduce(
    (sum, [, mode, kib]) => sum + (mode.startsWith("rwx") ? 0 : kib / 1_024),
    0,
  );
}

/** Of the VM and of its filter, which is its child. */
function readVmCpuS({ pid }) {
  const isChild = (name) => {
    try {
      return readFileSync(`/proc/${name}/status`, "utf8").includes(`PPid:\t${pid}\n`);
    } catch {
      return false;
    }
  };
  return [pid, ...readdirSync("/proc").filter(isChild)].reduce(
    (sum, one) => sum + readCpuS(one),
    0,
  );
}

/** Serves a download and an upload of that size on loopback. `flags` let guests reach them. */
export async function serveTransfers(mib) {
  const content = Buffer.alloc(mib * MIB, "content");
  let onUpload;
  const servers = [
    createServer((socket) => socket.end(content)),
    createServer((socket) => socket.on("end", () => onUpload(socket.bytesRead)).resume()),
  ];
  await Promise.all(
    servers.map((server) => once(server.listen(0, "127.0.0.1").unref(), "listening")),
  );
  const [source, sink] = servers.map((server) => server.address().port);
  // nc gives the socket to dd, because its own buffer has only 1 KiB.
  const copy = (daemon, sandbox, port, options) =>
    run(
      daemon,
      sandbox,
      "sh",
      "-c",
      `busybox nc 10.0.2.2 ${port} -e busybox dd bs=128k ${options} 2>&1`,
    );
  const blocks = mib * 8;
  const transfers = {
    async download(...guest) {
      const report = await copy(...guest, source, "iflag=fullblock of=/dev/null");
      if (!report.startsWith(`${blocks}+0 `)) throw new Error(`the download has ${report}`);
    },
    async upload(...guest) {
      const received = new Promise((resolve) => (onUpload = resolve));
      await copy(...guest, sink, `if=/dev/zero count=${blocks}`);
      if ((await received) !== content.length) throw new Error("the upload is incomplete");
    },
  };
  return {
    flags: ["--guest-network-allow", `127.0.0.1:${source},127.0.0.1:${sink}`],
    /** @param direction "download" or "upload" */
    async measure(daemon, sandbox, direction) {
      await untilPoolIsIdle(daemon);
      const before = readVmCpuS(sandbox);
      const ms = await time(() => transfers[direction](daemon, sandbox));
      return {
        ms,
        cpuMs: (readVmCpuS(sandbox) - before) * 1_000,
        mbPerS: content.length / ms / 1_000,
      };
    },
  };
}
