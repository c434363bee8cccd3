/**
 * Speaks envd's protocol for this node's sandboxes, so that E2B's clients can drive them. Nothing
 * of it runs in the guest: processes and files are reached through the guest's own agent.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import {
  isAppError,
  type Clock,
  type Log,
  type Services,
  type Random,
  AppError,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/lifecycle/guests.ts";
import type { GuessLimit } from "../kit/callers.ts";
import { sendPreflight } from "../gateway/signed-request.ts";
import type { Revocations } from "../kit/revocations.ts";
import { identifyRecipient } from "./access.ts";
import { CallAudit, type CallAuditDeps } from "./call-audit.ts";
import { sendJson, SAFE_HEADERS } from "./responses.ts";
import { callKind, MessageStream, readFirst, readMessage, readTimeout } from "./connect.ts";
import { type EnvdCall, GuestStates, type GuestCall, type StreamCall } from "./guest-call.ts";
import { RpcError, toRpcError, toHttpStatus } from "./errors.ts";
import { serveFiles } from "./files.ts";
import { folderCalls, folderStreams } from "./filesystem.ts";
import { processCalls, processStreams } from "./processes.ts";

export interface EnvdDeps extends CallAuditDeps {
  readonly guests: SandboxGuests;
  readonly services: Pick<Services, "sandboxes">;
  readonly clock: Clock;
  readonly random: Random;
  readonly guesses: GuessLimit;
  readonly revocations: Revocations;
  readonly log: Log;
  /** Ends the open streams. */
  readonly closing: AbortSignal;
}

/**
 * Reports whether the sandbox can be used, and resumes a paused one that allows it. Needs no
 * token, so it wakes no sleeping one.
 * @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable
 */
async function serveHealth({ guests }: EnvdDeps, call: EnvdCall): Promise<void> {
  if (call.sandbox.asleep_since === undefined) await guests.access(call.sandbox.sandbox_id);
  call.response.writeHead(204, SAFE_HEADERS);
  call.response.end();
}

async function serveMetrics({ services, clock }: EnvdDeps, call: EnvdCall): Promise<void> {
  const stats = await services.sandboxes.stats(call.sandbox.sandbox_id);
  sendJson(call.response, 200, {
    ts: Math.floor(clock.now() / 1_000),
    cpu_count: stats.cpu_count,
    cpu_used_pct: stats.cpu_used_pct ?? 0,
    mem_total: stats.memory_total_bytes,
    mem_used: stats.memory_used_bytes ?? 0,
    mem_cache: stats.memory_cache_bytes ?? 0,
    disk_total: stats.disk_total_bytes ?? 0,
    disk_used: stats.disk_used_bytes ?? 0,
  });
}

function serveEnvironment({ guests }: EnvdDeps, { response, sandbox }: EnvdCall): void {
  const { env } = guests.defaults(sandbox.sandbox_id);
  const pairs = env.map((pair) => [pair.split("=", 1)[0] ?? "", pair.slice(pair.indexOf("=") + 1)]);
  sendJson(response, 200, Object.fromEntries(pairs));
}

type Unary = (call: GuestCall, message: unknown) => Promise<object> | object;
type Streamed = (call: StreamCall, message: unknown) => Promise<void>;

interface Service {
  readonly calls: Readonly<Record<string, Unary>>;
  readonly streams: Readonly<Record<string, Streamed>>;
}

const SERVICES: Readonly<Record<string, Service>> = {
  "process.Process": { calls: processCalls, streams: processStreams },
  "filesystem.Filesystem": { calls: folderCalls, streams: folderStreams },
};

const own = <T>(all: Readonly<Record<string, T>>, name: string): T | undefined =>
  Object.hasOwn(all, name) ? all[name] : undefined;

/** Audits and logs a failure, at debug level if the client caused it. */
function logFailure(log: Log, { sandbox, url, audit }: EnvdCall, error: unknown): void {
  audit.record(error);
  const fields = { sandbox_id: sandbox.sandbox_id, call: url.pathname, err: error };
  const isOurs = toRpcError(error).code === "internal";
  log[isOurs ? "warn" : "debug"]("a request to envd's protocol failed", fields);
}

/** A VM that has just exited, or is being stopped, may still seem to run for this long. */
const MAX_CHECKS = 30;
const CHECK_INTERVAL_MS = 100;

interface GoneDeps {
  readonly services: Pick<Services, "sandboxes">;
  readonly clock: Clock;
}

/**
 * Distinguishes a stopped sandbox from a lost connection, as E2B's clients need it. Returns the
 * error, or `sandbox_not_found` if the connection was lost because the sandbox is not running any
 * more.
 */
async function orGone(
  { services, clock }: GoneDeps,
  { sandbox_id: id }: SandboxInfo,
  error: unknown,
): Promise<unknown> {
  if (!isAppError(error, "sandbox_unavailable")) return error;
  for (let attempt = 1; attempt <= MAX_CHECKS; attempt++) {
    const found = services.sandboxes.listLocal(id).find(({ sandbox_id }) => sandbox_id === id);
    // Clients search for these words.
    const what = `the sandbox ${id} was not found: the sandbox was killed or reached its end of life, or is paused`;
    if (found?.status !== "RUNNING") return new AppError("sandbox_not_found", what);
    await clock.sleep(CHECK_INTERVAL_MS);
  }
  return error;
}

async function serveStream(
  deps: EnvdDeps,
  call: GuestCall,
  { name, work }: { readonly name: string; readonly work: Streamed },
): Promise<void> {
  const { clock, closing } = deps;
  const keepAlive = name === "WatchDir" ? { keepalive: {} } : { event: { keepalive: {} } };
  const { request, response, audit } = call;
  const onMessage = (): void => {
    audit.record();
    call.onResponse?.();
  };
  const stream = new MessageStream(request, response, { clock, keepAlive, onMessage });
  const close = () => stream.cut(new RpcError("unavailable", "the daemon is stopping"));
  closing.addEventListener("abort", close, { once: true });
  // The timeout of `Start` applies to the process, not to its stream.
  const timeoutMs = name === "Start" ? undefined : readTimeout(call.request);
  const late = () => stream.cut(new RpcError("deadline_exceeded", "the time of the call is over"));
  const timer = timeoutMs === undefined ? undefined : clock.after(timeoutMs, late);
  try {
    const message = name === "StreamInput" ? {} : await readFirst(call.request);
    audit.noteMessage(message);
    await work({ ...call, stream }, message);
    stream.end();
  } catch (cause) {
    const error = await orGone(deps, call.sandbox, cause);
    logFailure(deps.log, call, error);
    stream.end(error);
  } finally {
    timer?.cancel();
    closing.removeEventListener("abort", close);
  }
}

async function serveCall(deps: EnvdDeps, call: GuestCall): Promise<void> {
  const { request, response, url } = call;
  const [, serviceName = "", name = ""] = url.pathname.split("/");
  const service = own(SERVICES, serviceName);
  const unary = service && own(service.calls, name);
  const streamed = service && own(service.streams, name);
  if (request.method !== "POST" || (unary === undefined && streamed === undefined)) {
    throw new RpcError("unimplemented", `${url.pathname} does not exist`);
  }
  const kind = callKind(request);
  if (kind !== (unary === undefined ? "stream" : "unary")) {
    response.writeHead(415, { ...SAFE_HEADERS, "accept-post": "application/json" });
    return void response.end();
  }
  if (streamed !== undefined) return serveStream(deps, call, { name, work: streamed });
  const message = await readMessage(request);
  call.audit.noteMessage(message);
  sendJson(response, 200, await unary?.(call, message));
}

async function route(deps: EnvdDeps, states: GuestStates, call: EnvdCall): Promise<void> {
  const { guests, clock, random } = deps;
  const { request, response, url, sandbox } = call;
  const access = await guests.access(sandbox.sandbox_id, { awaitsMounts: true });
  const what = `${request.method ?? ""} ${url.pathname}`;
  if (what === "GET /metrics") return serveMetrics(deps, call);
  if (what === "GET /envs") return serveEnvironment(deps, call);
  const isCall = url.pathname.includes(".");
  if (!isCall && url.pathname !== "/files" && what !== "POST /files/compose") {
    return sendJson(response, 404, { code: 404, message: `${what} does not exist` });
  }
  const defaults = guests.defaults(sandbox.sandbox_id);
  const guest = { ...call, access, defaults, clock, random, state: await states.of(access) };
  await (isCall ? serveCall(deps, guest) : serveFiles(guest));
  if (response.statusCode < 400) call.onResponse?.();
}

/** Errors about the sandbox itself, for which the gateway sends the response. */
const SANDBOX_ERRORS = new Set(["sandbox_not_found", "wrong_status", "sandbox_unavailable"]);

export function createEnvd(deps: EnvdDeps) {
  const states = new GuestStates(deps);
  return {
    /** @throws AppError about the sandbox, before the response has begun */
    async serve(
      request: IncomingMessage,
      response: ServerResponse,
      {
        sandbox,
        from,
        onResponse,
      }: Pick<EnvdCall, "sandbox" | "onResponse"> & { readonly from: string },
    ): Promise<void> {
      if (request.method === "OPTIONS") return sendPreflight(request, response);
      const url = new URL(request.url ?? "/", "http://envd");
      const about = { sandboxId: sandbox.sandbox_id, from };
      const audit = new CallAudit(deps, { method: request.method, url }, about);
      const call = { request, response, sandbox, url, audit, onResponse };
      try {
        if (url.pathname === "/health") return await serveHealth(deps, call);
        audit.recipient = identifyRecipient(deps, request, about);
        deps.revocations.watch(audit.recipient, response, sandbox);
        deps.guests.noteUse(sandbox.sandbox_id, response);
        await route(deps, states, call);
        audit.record();
      } catch (cause) {
        const error = await orGone(deps, sandbox, cause);
        audit.record(error);
        if (isAppError(error) && SANDBOX_ERRORS.has(error.code) && !response.headersSent)
          throw error;
        logFailure(deps.log, call, error);
        const { code, message } = toRpcError(error);
        const isRpc = url.pathname.includes(".");
        sendJson(response, toHttpStatus(code), {
          code: isRpc ? code : toHttpStatus(code),
          message,
        });
      } finally {
        // The client may be sending still, and uses the connection again after that.
        request.resume();
      }
    },
  };
}
