/** Keeps a connection to a sandbox's mount, through pauses, moves and restarts. */
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  type SandboxInfo,
  backoffMs,
  errorText,
  isAppError,
  listInnerPaths,
  toErrorCode,
} from "../../domain/index.ts";
import { createMessageSplitter } from "../../system/frame-splitter.ts";
import type { Client } from "../api/client.ts";
import { DataGone } from "../api/data-watch.ts";
import type { CliIo } from "../api/io.ts";
import { toStatePath } from "../api/state-folder.ts";
import { listReadOnlySources } from "./find-parts.ts";
import { FolderLocks } from "./folder-locks.ts";
import { FolderServer } from "./folder-server.ts";
import { FolderState } from "./folder-state.ts";
import { FuseRequest, OPCODE, REQUEST_BYTES } from "./fuse-messages.ts";
import type { HostFolder } from "./host-folder.ts";

const RETRY = { firstMs: 100, maxMs: 1_000 };
const LAST_CHECK_MS = 3_000;
const PROBE_AFTER_MS = 10_000;
const BUFFER_BYTES = 1_048_576;
const SMALL_BYTES = 4_096;
const SLOW_OPCODES: readonly number[] = [OPCODE.fsync, OPCODE.fsyncdir];
/** A node that has just restarted may not know a sandbox's node yet. */
const MAX_MISSES = 3;
/** Failed connections in a row. A pause or a restart causes fewer, and loses nothing. */
const FAILURES_BEFORE_WARNING = 5;
const FINAL: readonly string[] = [
  "sandbox_not_found",
  "not_found",
  "unauthorized",
  "forbidden",
  "driver_unsupported",
  "config_invalid",
];

export interface LinkDeps {
  readonly io: CliIo;
  readonly client: Client;
  readonly sandbox: Pick<SandboxInfo, "sandbox_id" | "created_at" | "forked_from" | "snapshot_id">;
  /** All host folders of the sandbox, because a read-only folder restricts the others. */
  readonly folders: readonly HostFolder[];
  readonly signal: AbortSignal;
  readonly onConnection?: (isOpen: boolean) => void;
}

/**
 * Repeats a connection until the signal, or until the sandbox is gone.
 * @param connect its signal ends with that connection
 * @throws AppError for a refusal that lasts
 */
async function keepConnected(
  { io, client, sandbox, signal }: LinkDeps,
  path: string,
  onStopped: () => Promise<void>,
  connect: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  let failedConnections = 0;
  for (let [failures, misses] = [0, 0]; !signal.aborted;) {
    const [ended, began] = [new AbortController(), io.clock.monotonic()];
    const end = () => ended.abort();
    const noteFailure = (error: unknown): never => {
      // A connection that was accepted and broke off later fails with another kind of error.
      failedConnections = isAppError(error) ? failedConnections + 1 : 0;
      if (failedConnections === FAILURES_BEFORE_WARNING) warnUnserved({ io }, path)(error);
      throw error;
    };
    signal.addEventListener("abort", end);
    try {
      const { status, created_at } = await client.call("GET /v1/sandboxes/{id}", {
        params: { id: sandbox.sandbox_id },
        signal: ended.signal,
      });
      // Another sandbox may have got the id.
      if (created_at !== sandbox.created_at) return;
      if (status === "RUNNING") await connect(ended.signal).catch(noteFailure);
      else if (status === "STOPPED") await onStopped();
      misses = failedConnections = 0;
    } catch (error) {
      misses = FINAL.includes(toErrorCode(error)) ? misses + 1 : 0;
      if (misses >= MAX_MISSES && isAppError(error, "sandbox_not_found")) return;
      if (misses >= MAX_MISSES) throw error;
    } finally {
      signal.removeEventListener("abort", end);
      end();
    }
    failures = io.clock.monotonic() - began > RETRY.maxMs ? 1 : failures + 1;
    await io.clock.sleep(backoffMs(RETRY, failures), { signal }).catch(() => undefined);
  }
}

/** Returns false if the daemon does not say so in time. */
const hasEnded = ({ client, sandbox }: LinkDeps): Promise<boolean> =>
  client
    .call("GET /v1/sandboxes/{id}", {
      params: { id: sandbox.sandbox_id },
      signal: AbortSignal.timeout(LAST_CHECK_MS),
      awaitsRestart: false,
    })
    .then(
      ({ status, created_at }) => status === "STOPPED" || created_at !== sandbox.created_at,
      (error: unknown) => isAppError(error, "sandbox_not_found"),
    );

async function readSettings(deps: LinkDeps, folder: HostFolder, signal: AbortSignal) {
  const { client, sandbox } = deps;
  const request = { params: { id: sandbox.sandbox_id }, signal };
  const [info, { guest }] = await Promise.all([
    client.call("GET /v1/sandboxes/{id}", request),
    client.call("GET /v1/sandboxes/{id}/config", request),
  ]);
  const started = guest?.folders ?? [];
  // A `sandbox mount` without :ro must not lift what the sandbox's start has asked for.
  const isReadOnly = ({ path, read_only }: HostFolder) =>
    read_only === true || started.some((other) => other.path === path && other.read_only === true);
  return {
    read_only: isReadOnly(folder),
    inner: [
      ...listInnerPaths(info, guest, folder.path),
      ...started.map(({ path }) => path).filter((path) => path.startsWith(`${folder.path}/`)),
    ],
    readOnlySources: listReadOnlySources(
      deps.folders.map((other) => ({ ...other, read_only: isReadOnly(other) })),
    ),
    checksPermissions: guest?.container !== undefined,
  };
}

function openState(io: CliIo, mountName: string, path: string): FolderState | undefined {
  try {
    return new FolderState(toStatePath(io, "folders"), mountName);
  } catch (error) {
    io.err(
      `warning: ${path} is served without the records for a restart of this client: ${errorText(error)}\n`,
    );
    return undefined;
  }
}

/** Ends as `keepConnected` does. */
export async function serveFolder(deps: LinkDeps, folder: HostFolder): Promise<void> {
  const server = new FolderServer(folder);
  const mountName = `${deps.sandbox.sandbox_id} ${deps.sandbox.created_at} ${folder.path}`;
  const locks = new FolderLocks(server, mountName, folder.read_only === true);
  const state = openState(deps.io, mountName, folder.path);
  // Such a guest may have the mount already.
  const isCopy = (deps.sandbox.forked_from ?? deps.sandbox.snapshot_id) !== undefined;
  let isConfigured = false;
  await keepConnected(deps, folder.path, locks.release, async (signal) => {
    if (isConfigured) server.dropCaches();
    else
      server.configure(
        { ...(await readSettings(deps, folder, signal)), state },
        deps.io.clock.now(),
        isCopy,
      );
    isConfigured = true;
    const responses = new PassThrough({ highWaterMark: BUFFER_BYTES }).on("error", () => undefined);
    const requests = await deps.client.stream("POST /v1/sandboxes/{id}/folder", {
      params: { id: deps.sandbox.sandbox_id },
      query: { path: folder.path },
      stream: responses,
      // After a restart, `keepConnected` first checks which sandbox has the id.
      awaitsRestart: false,
      signal,
      silenceMs: 0,
    });
    const lost = new AbortController();
    requests.socket.setNoDelay().once("close", () => lost.abort());
    // A suspended machine misses the end of its connections.
    requests.socket.setKeepAlive(true, PROBE_AFTER_MS);
    deps.onConnection?.(true);
    signal.addEventListener("abort", () => deps.onConnection?.(false));
    const sendNotices = (): void => {
      if (lost.signal.aborted || responses.writableNeedDrain) return;
      const notices = server.takeNotices();
      if (notices.length > 0) responses.write(notices);
    };
    // The notices that a request causes travel with its response.
    server.onNotice(() => void nextTurn().then(sendNotices));
    responses.on("drain", sendNotices);
    sendNotices();
    const reader = createMessageSplitter(REQUEST_BYTES);
    for await (const bytes of requests) {
      const batch = [...reader.read(bytes as Buffer)];
      const parts: Buffer[] = [];
      for (const [at, request] of batch.entries()) {
        const response = await locks.respond(request);
        if (response !== undefined) parts.push(server.takeNotices(), response);
        // Each write wakes the daemon and the guest, so small responses travel together.
        const next = batch[at + 1];
        const mayWait =
          next !== undefined &&
          (response?.length ?? 0) < SMALL_BYTES &&
          !SLOW_OPCODES.includes(new FuseRequest(next).opcode);
        if (parts.length > 0 && !mayWait && !responses.write(Buffer.concat(parts.splice(0))))
          await once(responses, "drain", { signal: lost.signal });
      }
      // This process may serve other guests.
      await nextTurn();
    }
  }).finally(async () => {
    server.close();
    const isOver = deps.signal.reason instanceof DataGone || (await hasEnded(deps));
    if (!isOver) return locks.disconnect();
    state?.remove();
    await locks.release();
  });
}

export const warnUnserved =
  ({ io }: Pick<LinkDeps, "io">, path: string) =>
  (error: unknown) =>
    io.err(`warning: ${path} is not served: ${errorText(error)}\n`);
