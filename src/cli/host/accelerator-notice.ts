/** Tells the user who has started a daemon how its guests will run. */
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { nodeCapabilities, reportAccelerator, type NodeFact } from "../../domain/index.ts";
import { withWaitNotice } from "../kit/wait-notice.ts";
import { withLocalClient } from "./daemon-process.ts";
import type { Output } from "../../client/api/plain-text.ts";

const POLL_MS = 100;
/** Enough for a trial of KVM that reaches its default time limit, and the emulated boot after it. */
const MAX_WAIT_MS = 45_000;
const UNKNOWN = "accelerator: not known yet; `templatecenter doctor` will name it\n";

/** Undefined while the trial guest boots. */
function formatNotice(node: NodeFact): Output | undefined {
  const report = reportAccelerator(node);
  if (node.driver_error !== undefined && report?.state !== "waiting")
    return `no guest can start now: ${node.driver_error}\n`;
  if (!nodeCapabilities(node).runsGuests)
    return `it runs no guests, because its driver is ${node.driver}: ${node.driver_detail}\n`;
  if (report === undefined) return "";
  const { state, summary, advice } = report;
  if (advice !== undefined) return [`accelerator: ${summary}\n`, `${advice}\n`];
  return state === "trying" ? undefined : `accelerator: ${summary}\n`;
}

/** Waits for the trial boot, as the first sandbox would. */
export async function printAccelerator(
  io: CliIo,
  dataDir: string,
  assertRunning: () => Promise<void>,
): Promise<void> {
  const deadline = io.clock.monotonic() + MAX_WAIT_MS;
  const awaitNotice = async (client: Client) => {
    for (;;) {
      await assertRunning();
      // A daemon that has just joined a cluster opens its socket anew.
      const notice = await client
        .call("GET /v1/nodes/{id}", { params: { id: "self" } })
        .then(formatNotice, () => undefined);
      if (notice !== undefined) return notice;
      if (io.interrupted.aborted || io.clock.monotonic() > deadline) return UNKNOWN;
      await io.clock.sleep(POLL_MS);
    }
  };
  const notice = withLocalClient(io, dataDir, awaitNotice);
  io.out(await withWaitNotice(io, () => "a trial guest to boot", notice));
}
