/** Traces each sandbox of this node from the command that starts it to its first response. */
import {
  inSpan,
  type ForkedSandbox,
  type SandboxInfo,
  type Tracer,
} from "../../../domain/index.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";

/**
 * Notes that a request for the inside of a sandbox has arrived.
 * @returns a function to call when the sandbox responds; undefined if it has responded before
 */
export type AwaitResponse = (idOrName: string, port?: number) => (() => void) | undefined;

/** Sandboxes that get no request would otherwise be remembered for ever. */
const MAX_AWAITED = 10_000;

export class SandboxTraces {
  readonly #tracer: Tracer;
  readonly #sandboxes: Pick<Sandboxes, "resolveId">;
  /** The starts of the sandboxes that have not responded yet, oldest first. */
  readonly #awaited = new Map<string, { parent: string | undefined; startMs: number }>();

  constructor(tracer: Tracer, sandboxes: Pick<Sandboxes, "resolveId">) {
    this.#tracer = tracer;
    this.#sandboxes = sandboxes;
  }

  traceStart(start: () => Promise<SandboxInfo>): Promise<SandboxInfo> {
    const work = async () => {
      const startMs = this.#tracer.now();
      const sandbox = await start();
      this.#remember(sandbox, startMs);
      return sandbox;
    };
    return inSpan(this.#tracer, "sandbox start", work, ({ sandbox_id, template_id }) => ({
      sandbox_id,
      template_id,
    }));
  }

  traceFork(fork: () => Promise<ForkedSandbox[]>): Promise<ForkedSandbox[]> {
    return inSpan(this.#tracer, "sandbox fork", async () => {
      const startMs = this.#tracer.now();
      const copies = await fork();
      for (const { sandbox } of copies) if (sandbox !== undefined) this.#remember(sandbox, startMs);
      return copies;
    });
  }

  readonly awaitResponse: AwaitResponse = (idOrName, port) => {
    const tracer = this.#tracer;
    const sandbox_id = this.#sandboxes.resolveId(idOrName);
    const start = this.#awaited.get(sandbox_id);
    if (start === undefined) return undefined;
    const startMs = tracer.now();
    return () => {
      if (!this.#awaited.delete(sandbox_id)) return;
      const attributes = { sandbox_id, port, since_start_ms: tracer.now() - start.startMs };
      tracer.record(tracer.begin(start.parent), { name: "first answer", startMs, attributes });
    };
  };

  #remember({ sandbox_id }: SandboxInfo, startMs: number): void {
    const [oldest = ""] = this.#awaited.keys();
    if (this.#awaited.size >= MAX_AWAITED) this.#awaited.delete(oldest);
    this.#awaited.set(sandbox_id, { parent: this.#tracer.current(), startMs });
  }
}
