// Measurements of sandboxes that `run` compares with a release.
import { readdirSync, readFileSync } from "node:fs";
import { run } from "./daemon-process.mjs";
import { readCpuS } from "./processor-time.mjs";
import { importTypeScript } from "./typescript.mjs";
import { untilPoolIsIdle } from "./warm-pool.mjs";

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

export const { readPrivateMib } = await importTypeScript("src/cli/host-check/processes.ts");

/** Returns the pids of the VM and of its filter, which is its child. */
export function listVmProcesses({ pid }) {
  const isChild = (name) => {
    try {
      return readFileSync(`/proc/${name}/status`, "utf8").includes(`PPid:\t${pid}\n`);
    } catch {
      return false;
    }
  };
  return [pid, ...readdirSync("/proc").filter(isChild)];
}

const readVmCpuS = (sandbox) =>
  listVmProcesses(sandbox).reduce((sum, pid) => sum + readCpuS(pid), 0);

/** Serves a download and an upload of that size on loopback. `flags` let guests reach them. */
export async function serveTransfers(mib) {
  const servers = await importTypeScript("src/cli/host-check/transfers.ts");
  const transfers = await servers.serveTransfers();
  return {
    flags: ["--guest-network-allow", transfers.addresses.join()],
    /** @param direction "download" or "upload" */
    async measure(daemon, sandbox, direction) {
      await untilPoolIsIdle(daemon);
      const before = readVmCpuS(sandbox);
      const guest = {
        host: "10.0.2.2",
        shell: (script) => run(daemon, sandbox, "sh", "-c", script),
      };
      const ms = await time(() => transfers[direction](guest, mib));
      return {
        ms,
        cpuMs: (readVmCpuS(sandbox) - before) * 1_000,
      };
    },
  };
}
