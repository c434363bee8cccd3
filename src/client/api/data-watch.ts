/**
 * Ends a long-running client when its daemon's data is deleted or replaced. A daemon that is only
 * stopped or unreachable may return, so its clients go on.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { AppError, isAppError } from "../../domain/core.ts";
import { DATA_ID_FILE } from "../../system/data-folder.ts";
import type { Client } from "./client.ts";
import type { CliIo } from "./io.ts";

const POLL_MS = { local: 1_000, remote: 5_000 };
/** Checks in a row that must agree: a folder may be remounted, or a node be about to join. */
const MAX_MISSES = 3;
/** The list of a large cluster is long, so only one in this many checks looks for new members. */
const LIST_EVERY = 12;

/** The reason of the signal. Nothing that a client keeps about sandboxes is needed after it. */
export class DataGone extends AppError {
  constructor(name: string) {
    super("daemon_unreachable", `the daemon's data at ${name} was deleted or replaced`, {
      meta: { hint: "run this command again for a new daemon" },
    });
  }
}

/** Resolves with false if the data of the earlier checks is gone. Rejects if that is not known. */
type Check = () => Promise<boolean>;

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== "ENOENT") throw error;
}

function createLocalCheck(dataDir: string): Check {
  let known: string | undefined;
  return async () => {
    const id = await readFile(join(dataDir, DATA_ID_FILE), "utf8").catch(ignoreMissing);
    // A container may see nothing but the socket, and so never gets an id.
    known ??= id;
    return id === known;
  };
}

/** Any member may respond at the address, so the data lasts while one known member does. */
function createRemoteCheck(client: Client, signal: AbortSignal): Check {
  const known = new Set<string | undefined>();
  let checks = 0;
  // A proxy's stored response would hide that the data has changed.
  const options = { signal, awaitsRestart: false, headers: { "cache-control": "no-cache" } };
  return async () => {
    const self = await client.call("GET /v1/nodes/{id}", { params: { id: "self" }, ...options });
    if (known.has(self.data_id) && ++checks % LIST_EVERY !== 0) return true;
    const { items: nodes } = await client.call("GET /v1/nodes", options);
    const ids = nodes.flatMap((node) => node.data_id ?? []);
    if (known.size > 0 && !ids.some((id) => known.has(id))) return false;
    for (const id of ids) known.add(id);
    return true;
  };
}

/**
 * @param work its signal aborts with `DataGone`, or with the refusal of this client's token
 * @throws AppError the signal's reason, when the work has ended
 */
export async function whileDataLasts(
  { clock }: CliIo,
  client: Client,
  work: (gone: AbortSignal) => Promise<unknown>,
): Promise<void> {
  const { socketPath, dataDir, name } = client.target;
  const [gone, done] = [new AbortController(), new AbortController()];
  const isLocal = socketPath !== undefined;
  const check = isLocal ? createLocalCheck(dataDir) : createRemoteCheck(client, done.signal);
  const findLoss = () =>
    check().then(
      (isThere) => (isThere ? undefined : new DataGone(isLocal ? dataDir : name)),
      // New data does not know the token, and this process never reads another token.
      (error: unknown) => (isAppError(error, "unauthorized") ? error : undefined),
    );
  const watch = async () => {
    for (let misses = 0; !gone.signal.aborted;) {
      await clock.sleep(isLocal ? POLL_MS.local : POLL_MS.remote, { signal: done.signal });
      const loss = await findLoss();
      misses = loss === undefined ? 0 : misses + 1;
      if (misses === MAX_MISSES) gone.abort(loss);
    }
  };
  await findLoss();
  // The watch ends with the rejection of its sleep.
  watch().catch(() => undefined);
  await work(gone.signal).finally(() => done.abort());
  gone.signal.throwIfAborted();
}
