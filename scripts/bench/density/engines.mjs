// Gives containers of this version, of a release and of dockerd the same methods.
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { run, startDaemon } from "../daemon-process.mjs";
import { startDockerd } from "../family/engines.mjs";
import { convertImage, listVmProcesses, post, readPrivateMib } from "../sandbox-measures.mjs";

const sum = (values) => values.reduce((total, value) => total + value, 0);
const sumPrivateMib = (pids) => sum(pids.map((pid) => readPrivateMib({ pid })));
const readStatus = (dir, field) =>
  Number(new RegExp(`^${field}:\\s+(\\d+)`, "m").exec(readFileSync(`${dir}/status`, "utf8"))[1]);

/** Returns the MiB of the files that the pause creates. The disk's overlay is only renamed. */
async function measurePause(daemon, sandbox) {
  const list = (dir) => readdirSync(dir).map((name) => statSync(join(dir, name)));
  const dir = join(daemon.dataDir, "sandboxes", sandbox.sandbox_id);
  const before = new Set(list(dir).map(({ ino }) => ino));
  const began = performance.now();
  await post(daemon, sandbox, "pause");
  const ms = performance.now() - began;
  const created = list(join(dir, "paused")).filter(({ ino }) => !before.has(ino));
  return { ms, mib: sum(created.map(({ blocks }) => blocks / 2_048)) };
}

export async function startOurEngine(
  image,
  /** @type {{ name: string, main?: string, flags?: string[] }} */ { name, main, flags = [] },
) {
  const daemon = await startDaemon(["--sandbox-pool-size", "0", ...flags], undefined, [], main);
  const request = await convertImage(daemon, image);
  return {
    name,
    hasGuests: true,
    async start() {
      const sandbox = await daemon.call("POST", "/v1/sandboxes", request);
      return {
        shell: (script) => run(daemon, sandbox, "sh", "-ec", script),
        readMib: () => sumPrivateMib(listVmProcesses(sandbox)),
        pause: () => measurePause(daemon, sandbox),
      };
    },
    clear: daemon.deleteSandboxes,
    stop: daemon.stop,
  };
}

export async function startDockerEngine(image) {
  const { docker, stop } = await startDockerd();
  await docker("pull", image);
  const ids = [];
  return {
    name: "dockerd",
    hasGuests: false,
    async start() {
      const { stdout: id } = await docker("run", "-d", image, "sleep", "3600");
      ids.push(id);
      const { stdout: pid } = await docker("inspect", "-f", "{{.State.Pid}}", id);
      return {
        shell: (script) => docker("exec", id, "sh", "-ec", script),
        // The parent is containerd's shim, which exists once for each container.
        readMib: () => sumPrivateMib([pid, readStatus(`/proc/${pid}`, "PPid")]),
      };
    },
    async clear() {
      if (ids.length > 0) await docker("rm", "-f", ...ids.splice(0));
    },
    stop,
  };
}
