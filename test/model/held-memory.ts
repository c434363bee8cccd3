/**
 * Gives a guest cold cache and freed memory before a save, so that the save leaves pages out. A
 * process in the guest holds every other kind of page, and `checkContents` asks for its checksums.
 */
import {
  HOLDER_PATH,
  HOLDER_SOCKET,
  compileHolder,
  toHolderWork,
} from "../support/memory-holder.ts";
import type { Api } from "./client.ts";
import { Cluster } from "./cluster.ts";
import { HOLDER_COUNTS, runScript, VOLUME_PATH } from "./guests.ts";
import { isSharing, type Sandbox } from "./model.ts";

/** Of cache, and of freed memory. A node ignores less, and both must fit into a guest of 128 MiB. */
const WORK_MIB = 16;

export async function useMemory(api: Api, sandbox: Sandbox): Promise<void> {
  const { id, volume } = sandbox;
  // Open files of a shared volume may fail when the guest with its disk loses power.
  const work = toHolderWork(
    WORK_MIB,
    volume === undefined || isSharing(sandbox) ? [] : [VOLUME_PATH],
  );
  HOLDER_COUNTS.uses++;
  if ((await runScript(api, id, `[ ! -e ${HOLDER_SOCKET} ] || exec ${work}`)) !== "") return;
  await api.send("PUT /v1/sandboxes/{id}/files", {
    params: [id],
    query: { path: HOLDER_PATH, mode: "755" },
    body: await compileHolder(Cluster.architecture),
    type: "application/octet-stream",
  });
  await runScript(api, id, `exec ${work}`);
}
