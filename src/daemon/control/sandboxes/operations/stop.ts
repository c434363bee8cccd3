/** Stops a sandbox as container engines do: SIGTERM, a grace period, then the end of everything. */
import {
  AppError,
  isAppError,
  isPrompt,
  toGuestSpec,
  type EventService,
  type SandboxInfo,
  type SandboxRequest,
  type StopSandboxRequest,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { awaitSandbox } from "./await-sandbox.ts";
import type { SandboxGuests } from "../guests.ts";
import type { Sandboxes } from "../sandboxes.ts";

const SIGTERM = 15;
const DEFAULT_GRACE_S = 10;
/** Time in which a guest without processes flushes its disks and powers off. */
const POWER_OFF_MS = 60_000;

export interface StopDeps extends NodeDeps<"clock"> {
  readonly sandboxes: Pick<Sandboxes, "list" | "read">;
  readonly guests: Pick<SandboxGuests, "access">;
  readonly hub: Pick<EventService, "subscribe">;
}

/** Resolves with false if the sandbox still runs after the time. */
async function awaitEnd(
  { sandboxes, hub, clock }: StopDeps,
  id: string,
  ms: number,
): Promise<boolean> {
  const hasEnded = () => (sandboxes.list([id])[0]?.status ?? "STOPPED") === "STOPPED";
  return awaitSandbox({ hub, clock }, id, hasEnded, { ms });
}

/** The main process of a sandbox that idles ignores SIGTERM, so waiting for it is of no use. */
function idles(spec: SandboxRequest): boolean {
  const { command, args } = toGuestSpec(spec);
  const argv = [...command, ...args];
  return spec.main_command === undefined && (argv.length === 0 || isPrompt(argv));
}

/** @throws AppError as `SandboxService.stop` */
export async function stopSandbox(
  deps: StopDeps,
  { sandbox_id: id, status, main }: SandboxInfo,
  request: StopSandboxRequest,
): Promise<void> {
  if (status === "STOPPED") return;
  const { spec } = deps.sandboxes.read(id);
  const { stop_grace_s = DEFAULT_GRACE_S, stop_signal = SIGTERM } = spec.main_command ?? {};
  const { grace_s = stop_grace_s, signal = stop_signal } = request;
  let guest;
  try {
    guest = await deps.guests.access(id, { needsMounts: false });
    if (grace_s > 0 && main?.pending !== true && !idles(spec)) {
      guest.signalMain(signal);
      if (await awaitEnd(deps, id, grace_s * 1_000)) return;
      guest = await deps.guests.access(id, { needsMounts: false });
    }
  } catch (error) {
    // A guest that is powering off by itself no longer responds.
    const waitMs = isAppError(error, "sandbox_unavailable") ? POWER_OFF_MS : 0;
    if (await awaitEnd(deps, id, waitMs)) return;
    throw error;
  }
  const hint = `delete it instead: templatecenter rm -f ${id}`;
  // The main process may also be missing because it has just ended.
  const waitMs = (await guest.killMain()) ? POWER_OFF_MS : grace_s * 1_000;
  if (await awaitEnd(deps, id, waitMs)) return;
  throw new AppError("sandbox_unavailable", `sandbox ${id} did not power off`, { meta: { hint } });
}
