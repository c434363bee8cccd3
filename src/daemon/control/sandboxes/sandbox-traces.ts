/** Traces each sandbox of this node from the command that starts it to its first response. */
import {
  inSpan,
  type SandboxInfo,
  type SandboxService,
  type Tracer,
} from "../../../domain/index.ts";
import type { Sandboxes } from "./sandboxes.ts";

/**
 * Notes that a request for the inside of a sandbox has arrived.
 * @returns a function to call when the sandbox responds; undefined if it has responded before
 */
export type AwaitAnswer = (idOrName: string, port?: number) => (() => void) | undefined;

/** Sandboxes that get no request would otherwise be remembered for ever. */
const MAX_UNANSWERED = 10_000;

export function traceSandboxes(
  tracer: Tracer | undefined,
  service: SandboxService,
  sandboxes: Pick<Sandboxes, "idOf">,
): { readonly service: SandboxService; readonly awaitAnswer?: AwaitAnswer } {
  if (tracer === undefined) return { service };
  const unanswered = new Map<string, { parent: string | undefined; startMs: number }>();
  const remember = ({ sandbox_id }: SandboxInfo, startMs: number): void => {
    const [oldest = ""] = unanswered.keys();
    if (unanswered.size >= MAX_UNANSWERED) unanswered.delete(oldest);
    unanswered.set(sandbox_id, { parent: tracer.current(), startMs });
  };
  const run: SandboxService["run"] = async (...input) => {
    const startMs = tracer.now();
    const sandbox = await service.run(...input);
    remember(sandbox, startMs);
    return sandbox;
  };
  const fork: SandboxService["fork"] = async (...input) => {
    const startMs = tracer.now();
    const copies = await service.fork(...input);
    for (const { sandbox } of copies) if (sandbox !== undefined) remember(sandbox, startMs);
    return copies;
  };
  const idsOf = ({ sandbox_id, template_id }: SandboxInfo) => ({ sandbox_id, template_id });
  return {
    service: {
      ...service,
      run: (...input) => inSpan(tracer, "sandbox start", () => run(...input), idsOf),
      fork: (...input) => inSpan(tracer, "sandbox fork", () => fork(...input)),
    },
    awaitAnswer(idOrName, port) {
      const sandbox_id = sandboxes.idOf(idOrName);
      const start = unanswered.get(sandbox_id);
      if (start === undefined) return undefined;
      const startMs = tracer.now();
      return () => {
        if (!unanswered.delete(sandbox_id)) return;
        const attributes = { sandbox_id, port, since_start_ms: tracer.now() - start.startMs };
        tracer.record(tracer.begin(start.parent), { name: "first answer", startMs, attributes });
      };
    },
  };
}
