/** The latest requests of each sandbox. They are kept as long as this node knows the sandbox. */
import { join } from "node:path";
import {
  KeyedLock,
  type LoggedRequest,
  type SandboxInfo,
  loggedRequestSchema,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

const MAX_REQUESTS = 1_000;

export interface RequestLogDeps extends NodeDeps<"folders"> {
  readonly dir: string;
  readonly makeDir: () => Promise<unknown>;
}

/** A later sandbox may get the id. */
const toFileName = ({ sandbox_id, created_at }: SandboxInfo): string =>
  `${sandbox_id}.${Date.parse(created_at)}.json`;

export class RequestLog {
  readonly #deps: RequestLogDeps;
  readonly #unsaved = new Map<string, LoggedRequest[]>();
  readonly #lock = new KeyedLock();

  constructor(deps: RequestLogDeps) {
    this.#deps = deps;
  }

  add(sandbox: SandboxInfo, request: LoggedRequest): void {
    const requests = this.#unsaved.get(toFileName(sandbox)) ?? [];
    if (requests.push(request) > MAX_REQUESTS) requests.shift();
    this.#unsaved.set(toFileName(sandbox), requests);
  }

  list = (sandbox: SandboxInfo): Promise<LoggedRequest[]> =>
    this.#lock.run(toFileName(sandbox), () => this.#read(toFileName(sandbox)));

  async save(): Promise<void> {
    const { folders, dir, makeDir } = this.#deps;
    for (const name of [...this.#unsaved.keys()]) {
      await this.#lock.run(name, async () => {
        await makeDir();
        const saved = new Set(await this.#read(name));
        await folders.write(join(dir, name), JSON.stringify([...saved]));
        const later = this.#unsaved.get(name)?.filter((request) => !saved.has(request)) ?? [];
        if (later.length === 0) this.#unsaved.delete(name);
        else this.#unsaved.set(name, later);
      });
    }
  }

  async sweep(listKnown: () => readonly SandboxInfo[]): Promise<void> {
    const { folders, dir } = this.#deps;
    const names = (await folders.names(dir)).filter((name) => name.endsWith(".json"));
    const known = new Set(listKnown().map(toFileName));
    for (const name of names) if (!known.has(name)) await folders.remove(join(dir, name));
  }

  async #read(name: string): Promise<LoggedRequest[]> {
    const text = await this.#deps.folders.read(join(this.#deps.dir, name));
    let saved: LoggedRequest[] = [];
    try {
      saved = loggedRequestSchema.array().parse(JSON.parse(text ?? "[]"));
    } catch {
      // A damaged file must not keep new requests from being logged.
    }
    return [...saved, ...(this.#unsaved.get(name) ?? [])].slice(-MAX_REQUESTS);
  }
}
