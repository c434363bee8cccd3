// Runs bare-daemon.mjs and bare-docker-api.mjs, whose costs are the floor of a node in Node.js.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { Agent } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { readCpuS, readMainThreadS } from "../processor-time.mjs";
import { runContainer, send } from "./docker-requests.mjs";

async function start(name, ...args) {
  const words = [join(import.meta.dirname, name), ...args];
  const child = spawn(process.execPath, words, { stdio: ["ignore", "pipe", "inherit"] });
  process.once("exit", () => child.kill());
  await once(child.stdout, "data");
  return child;
}

/** @param stepMs what each step of a guest takes: its start, a command's start and end, its end */
export async function startBareNode(parent, stepMs) {
  const dir = mkdtempSync(join(parent, "bare-"));
  const [socketPath, dockerSocket] = [join(dir, "daemon.sock"), join(dir, "docker.sock")];
  const daemon = await start("bare-daemon.mjs", socketPath, join(dir, "db"), String(stepMs));
  const api = await start("bare-docker-api.mjs", dockerSocket, socketPath);
  const agent = new Agent({ keepAlive: true });
  const post = async (path, body) => text(await send({ socketPath, agent, path }, body));
  const readTimes = () => ({
    main: readMainThreadS(daemon.pid) * 1_000,
    api: readMainThreadS(api.pid) * 1_000,
    all: (readCpuS(daemon.pid) + readCpuS(api.pid)) * 1_000,
  });
  return {
    run: () => runContainer(dockerSocket, { Image: "bench", Cmd: ["true"] }),
    /** As E2B's SDK does for a create, a command and a kill. */
    async cycle() {
      const { id } = JSON.parse(await post("/create", { templateID: "bench" }));
      await post(`/command/${id}`, { cmd: "true" });
      await post(`/kill/${id}`);
    },
    /** @returns the costs of each of `count` operations */
    async measure(count, work) {
      const before = readTimes();
      await work();
      const after = Object.entries(readTimes());
      return Object.fromEntries(after.map(([key, ms]) => [key, (ms - before[key]) / count]));
    },
    stop() {
      agent.destroy();
      for (const child of [api, daemon]) child.kill();
    },
  };
}
