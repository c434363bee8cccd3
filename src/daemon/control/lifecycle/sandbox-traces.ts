/** Traces each sandbox of this node from the command that starts it to its first response. */
import { inSpan, type SandboxInfo, type Tracer } from "../../../domain/index.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { LocalSandboxService } from "./sandbox-service.ts";

/**
 * Notes that a request for the inside of a sandbox has arrived.
 * @returns a function to call when the sandbox responds; undefined if it has responded before
 */
export type AwaitResponse = (idOrName: string, port?: number) => (() => void) | undefined;

/** Sandboxes that get no request would otherwise be remembered for ever. */
const MAX_AWAITED = 10_000;

export function traceSandboxes(
  tracer: Tracer | undefined,
  service: LocalSandboxService,
  sandboxes: Pick<Sandboxes, "resolveId">,
): { readonly service: LocalSandboxService; readonly awaitResponse?: AwaitResponse } {
  if (tracer === undefined) return { service };
  const awaited = new Map<string, { parent: string | undefined; startMs: number }>();
  const remember = ({ sandbox_id }: SandboxInfo, startMs: number): void => {
    const [oldest = ""] = awaited.keys();
    if (awaited.size >= MAX_AWAITED) awaited.delete(oldest);
    awaited.set(sandbox_id, { parent: tracer.current(), startMs });
  };
  const run: LocalSandboxService["run"] = async (...input) => {
    const startMs = tracer.now();
    const sandbox = await service.run(...input);
    remember(sandbox, startMs);
    return sandbox;
  };
  const fork: LocalSandboxService["fork"] = async (...input) => {
    const startMs = tracer.now();
    const copies = await service.fork(...input);
    for (const { sandbox } of copies) if (sandbox !== undefined) remember(sandbox, startMs);
    return copies;
  };
  const spanAttributes = ({ sandbox_id, template_id }: SandboxInfo) => ({
    sandbox_id,
    template_id,
  });
  return {
    service: {
      ...service,
      run: (...input) => inSpan(tracer, "sandbox start", () => run(...input), spanAttributes),
      fork: (...input) => inSpan(tracer, "sandbox fork", () => fork(...input)),
    },
    awaitResponse(idOrName, port) {
      const sandbox_id = sandboxes.resolveId(idOrName);
      const start = awaited.get(sandbox_id);
      if (start === undefined) return undefined;
      const startMs = tracer.now();
      return () => {
        if (!awaited.delete(sandbox_id)) return;
        const attributes = { sandbox_id, port, since_start_ms: tracer.now() - start.startMs };
        tracer.record(tracer.begin(start.parent), { name: "first answer", startMs, attributes });
      };
    },
  };
}
