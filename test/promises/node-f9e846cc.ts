/** The single node of f9e846cc: its data folder at another path, under the present daemon. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import type { Row } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { filesBelow, unpackReleased } from "../support/released.ts";
import { PrivateLoopback } from "./private-loopback.ts";

export async function startReleasedNode() {
  const dir = await mkdtemp(join(tmpdir(), "tc-released-"));
  await unpackReleased("f9e846cc", "alone", dir);
  const dataDir = join(dir, "alone");
  const files = filesBelow(dataDir);
  const loopback = await PrivateLoopback.create();
  const flags = ["--node-id", "alone", "--orphan-grace", "1s"];
  // The guests' memory was saved under emulation, so KVM cannot run it.
  flags.push("--accelerator", "emulation");
  const daemon = await guestDaemon(flags, { dataDir, namespace: loopback.namespace });
  const remove = async () => {
    await daemon.remove();
    await Promise.all([loopback.remove(), rm(dir, { recursive: true, force: true })]);
  };
  await daemon.start().catch(async (error: unknown) => {
    await remove();
    throw error;
  });
  return {
    daemon,
    loopback,
    /** The files of artifacts, templates and snapshots before the start. */
    files,
    remove,
    /** Starts a sandbox, and returns its id. */
    async run(template_id: string): Promise<string> {
      const created = await daemon.request("POST", "/v1/sandboxes", { template_id });
      expect(created).toMatchObject({ status: 201, body: { status: "RUNNING" } });
      return String(created.body["sandbox_id"]);
    },
    /** Runs a shell script in a sandbox, and returns its output. */
    async shell(sandbox: string, script: string): Promise<string> {
      const result = await daemon.cli(["sandbox", "exec", sandbox, "--", "sh", "-c", script]);
      expect(result).toMatchObject({ code: 0, stderr: "" });
      return result.stdout;
    },
    /** Reads a page from the server on a sandbox's port 8080. */
    async page(sandbox: string, path: string): Promise<string> {
      const { ports } = await daemon.get(`/v1/sandboxes/${sandbox}`);
      const port = String((ports as Record<string, Row>)["8080"]?.["port"]);
      return (await loopback.request("GET", `http://127.0.0.1:${port}${path}`)).body;
    },
  };
}
export type ReleasedNode = Awaited<ReturnType<typeof startReleasedNode>>;
