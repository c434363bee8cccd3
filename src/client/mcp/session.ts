/** The sandboxes, snapshots and forwarded ports of one MCP server, which end with it. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, type Server, createServer } from "node:net";
import { errorText, isAppError, parseSecretUse } from "../../domain/index.ts";
import { toContainerRequest } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import { listAll } from "../api/pages.ts";
import { type SandboxPolicy, applyPolicy } from "../sandboxes/policy.ts";
import { forwardSocket } from "../sandboxes/port-tunnel.ts";
import { NEVER_ABORTED } from "../sandboxes/process-stream.ts";
import { findRunTarget } from "../sandboxes/run-target.ts";
import type { CliIo } from "../api/io.ts";
import { MCP_LABEL, type ServerIdentity, assertMayUse, chooseOwner, mayUse } from "./owners.ts";
import { withCallOptions } from "../api/client.ts";

/** The server renews this timeout, so its sandboxes also end after it was killed. */
const TIMEOUT = { seconds: 600, renewedMs: 60_000 } as const;

export interface McpFlags {
  readonly image: string;
  readonly keep?: boolean;
  readonly name?: string;
  readonly policy: SandboxPolicy;
}

interface WantedSandbox {
  readonly image?: string | undefined;
  readonly cpus?: number | undefined;
  readonly memory?: string | undefined;
  readonly env?: Record<string, string> | undefined;
  readonly secrets?: string[] | undefined;
  readonly keep?: boolean | undefined;
}

export class McpSession {
  readonly io: CliIo;
  readonly client: Client;
  readonly #flags: McpFlags;
  readonly #identity: ServerIdentity;
  readonly #sandboxes = new Set<string>();
  readonly #snapshots = new Set<string>();
  /** By sandbox id and port. */
  readonly #listeners = new Map<string, Server>();
  /** Requests that make something, whose results the end must also delete. */
  readonly #creations = new Set<Promise<unknown>>();
  #timer: { cancel(): void } | undefined;

  constructor(io: CliIo, client: Client, flags: McpFlags) {
    this.io = io;
    this.client = client;
    this.#flags = flags;
    this.#identity = {
      id: flags.name ?? randomBytes(12).toString("hex"),
      isNamed: flags.name !== undefined,
    };
    this.#renewTimeouts();
  }

  /** Returns the sandbox's id. @throws AppError sandbox_not_found, forbidden */
  async find(idOrName: string): Promise<string> {
    const sandbox = await this.client.call("GET /v1/sandboxes/{id}", { params: { id: idOrName } });
    assertMayUse(this.#identity, sandbox, idOrName);
    return sandbox.sandbox_id;
  }

  async list() {
    const all = await listAll(this.client, "GET /v1/sandboxes", {
      query: {
        cluster: true,
        label: MCP_LABEL,
      },
    });
    return all
      .filter((sandbox) => mayUse(this.#identity, sandbox))
      .map(({ sandbox_id, status, created_at }) => ({ sandbox_id, status, created_at }));
  }

  async create(
    { image = this.#flags.image, keep = this.#flags.keep, ...wanted }: WantedSandbox,
    signal: AbortSignal,
  ): Promise<string> {
    const size = { cpus: wanted.cpus?.toString(), memory: wanted.memory };
    const target = await findRunTarget(this.io, this.client, image, {
      flags: { quiet: true },
      size,
    });
    signal.throwIfAborted();
    const egress = wanted.secrets?.length
      ? { secrets: wanted.secrets.map(parseSecretUse) }
      : undefined;
    // The agent starts its own commands, and the image's command does not run.
    const { main: _main, ...fields } = toContainerRequest(target, size);
    const request = await applyPolicy(this.client, this.#flags.policy, {
      ...fields,
      env: wanted.env,
      egress,
      owner: chooseOwner(this.#identity, keep === true),
    });
    const start = (timeout_s?: number) =>
      this.client.call("POST /v1/sandboxes", {
        body: { ...request, timeout_s },
        signal: NEVER_ABORTED,
        silenceMs: 0,
      });
    return this.#track(async () => {
      const { sandbox_id } = await start(keep ? undefined : TIMEOUT.seconds).catch(
        (error: unknown) => {
          // The project's limit then ends the sandbox even earlier.
          if (isAppError(error, "quota_exceeded") && error.meta["quota"] === "max_lifetime_s")
            return start();
          throw error;
        },
      );
      if (!keep) this.#sandboxes.add(sandbox_id);
      return sandbox_id;
    });
  }

  /** The copies end when their original does. */
  fork = (id: string, count: number) =>
    this.#track(async () => {
      const { items } = await this.#send("POST /v1/sandboxes/{id}/fork", {
        params: { id },
        body: { count },
      });
      const sandbox_ids = items.flatMap(({ sandbox }) => sandbox?.sandbox_id ?? []);
      if (this.#sandboxes.has(id)) for (const copy of sandbox_ids) this.#sandboxes.add(copy);
      return { sandbox_ids, errors: items.flatMap(({ error }) => error?.detail ?? []) };
    });

  snapshot = (id: string, keep = this.#flags.keep) =>
    this.#track(async () => {
      const { snapshot_id } = await this.#send("POST /v1/sandboxes/{id}/snapshots", {
        params: { id },
        body: {},
      });
      if (!keep) this.#snapshots.add(snapshot_id);
      return { snapshot_id };
    });

  /** A tunnel works with any node, and needs neither a token in the URL nor a name in DNS. */
  async forward(sandboxId: string, port: number): Promise<string> {
    const key = `${sandboxId} ${port}`;
    const server =
      this.#listeners.get(key) ??
      createServer(
        { allowHalfOpen: true, noDelay: true },
        (socket) => void forwardSocket(this.io, this.client, { sandboxId, port }, socket),
      ).listen(0, "127.0.0.1");
    this.#listeners.set(key, server);
    if (!server.listening) await once(server, "listening");
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  async delete(id: string): Promise<void> {
    await this.#send("DELETE /v1/sandboxes/{id}", { params: { id } });
    this.#sandboxes.delete(id);
    for (const [key, server] of this.#listeners) {
      if (key.startsWith(`${id} `) && this.#listeners.delete(key)) server.close();
    }
  }

  async close(): Promise<void> {
    this.#timer?.cancel();
    const warn = (error: unknown) => {
      if (!isAppError(error, "sandbox_not_found")) this.io.err(`warning: ${errorText(error)}\n`);
    };
    await Promise.allSettled(this.#creations);
    await Promise.all([...this.#sandboxes].map((id) => this.delete(id).catch(warn)));
    await Promise.all(
      [...this.#snapshots].map((id) =>
        this.#send("DELETE /v1/snapshots/{id}", { params: { id } }).catch(warn),
      ),
    );
  }

  #send: Client["call"] = (route, ...request) =>
    withCallOptions(this.client, { signal: NEVER_ABORTED, silenceMs: 0 }).call(route, ...request);

  #track<T>(create: () => Promise<T>): Promise<T> {
    const creation: Promise<T> = create().finally(() => this.#creations.delete(creation));
    this.#creations.add(creation);
    return creation;
  }

  #renewTimeouts(): void {
    this.#timer = this.io.clock.after(TIMEOUT.renewedMs, () => this.#renewTimeouts());
    // After a failure, the next renewal is still in time.
    void Promise.allSettled(
      [...this.#sandboxes].map((id) =>
        this.#send("PUT /v1/sandboxes/{id}/timeout", {
          params: { id },
          body: { timeout_s: TIMEOUT.seconds },
        }),
      ),
    );
  }
}
