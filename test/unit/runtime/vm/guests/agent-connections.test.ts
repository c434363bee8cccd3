import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { realRandom } from "../../../../../src/system/random.ts";
import { AgentConnection } from "../../../../../src/runtime/agent/agent-connection.ts";
import { CommandLog } from "../../../../../src/runtime/agent/command-log.ts";
import { AgentConnections } from "../../../../../src/runtime/vm/guests/agent-connections.ts";
import { writeVmRecord } from "../../../../../src/runtime/vm/folders/vm-folder.ts";
import { realClock } from "../../../../support/real-clock.ts";
import { recordingLog } from "../../../../support/source-ports.ts";
import { createQueues } from "../../../../support/work.ts";

const deps = {
  clock: realClock,
  random: realRandom,
  log: recordingLog(),
  queues: createQueues(realClock),
  isBusy: () => false,
  isDiskFull: () => false,
  diskNote: () => undefined,
};

async function makeVmFolder(): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), "tc-agents-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const versions = { guest_image_version: "", agent_version: "1.2.0+a", kernel_version: "" };
  const machine = { memoryMib: 128, cpus: 1, cpu: "max", volumeDrives: [] };
  await writeVmRecord(dir, {
    process: { pid: 1, startTicks: "1" },
    sandbox: { sandboxId: "one", templateId: "tpl", pid: 1, ports: {}, timings: {} },
    origin: { ...machine, diskBytes: 1, rootfsPath: "none", versions: { ...versions, extra: {} } },
  });
  return dir;
}

test("a request that meets the end of a VM finds the sandbox unavailable", async () => {
  const dir = await makeVmFolder();
  const openChannel = () => Promise.reject(new Error("connect ECONNREFUSED"));
  const agents = new AgentConnections(() => dir, { ...deps, openChannel });
  await expect(agents.guest("one")).rejects.toMatchObject({ code: "sandbox_unavailable" });
});

test("a reconnection that a rollback overtakes opens no channel to the new VM", async () => {
  const dir = await makeVmFolder();
  const connection = new AgentConnection(new PassThrough(), { ...deps, onLog: () => undefined });
  const replacement = { connection, log: CommandLog.open(dir) };
  const folder = () => {
    // The rollback ends while the reconnection reads the sandbox's record.
    queueMicrotask(() => agents.set("one", replacement));
    return dir;
  };
  const openChannel = () => Promise.reject(new Error("a second channel was opened"));
  const agents = new AgentConnections(folder, { ...deps, openChannel });

  await expect(agents.get("one")).rejects.toThrow("was replaced or stopped");
  expect(await agents.get("one")).toBe(replacement);
  await agents.closeAll();
});
