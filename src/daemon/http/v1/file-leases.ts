/** Holds a lease during each request for the files of a sandbox that runs no command. */
import { type GuestAccess, type GuestFiles, isAppError } from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { resolvePath } from "./file-paths.ts";
import { onResponseEnd, partsResponse, requireGuests } from "./guest-routes.ts";

type Read<T> = (files: GuestFiles, absolutePath: string) => Promise<T>;

/**
 * Keeps another request's lease from booting or stopping the guest. After a success, the caller
 * ends the lease, and need not wait for the guest's end.
 */
async function begin<T>(deps: RouteDeps, c: AppContext, boots: boolean, work: () => Promise<T>) {
  const guests = requireGuests(deps);
  const { sandbox_id, status, main, lease } = deps.services.sandboxes.get(param(c));
  const runsNoCommand = status === "STOPPED" || main?.pending === true || lease !== undefined;
  const release = runsNoCommand ? await guests.lease(sandbox_id, { boots }) : undefined;
  const end = () => void release?.();
  try {
    return { result: await work(), end };
  } catch (error) {
    end();
    throw error;
  }
}

/** Reads a stopped sandbox's files from its disk, and its mounts and relative paths through a leased guest. */
function beginRead<T>(deps: RouteDeps, c: AppContext, path: string, read: Read<T>) {
  const work = async () =>
    read(await requireGuests(deps).readAccess(param(c)), await resolvePath(deps, c, path));
  return begin(deps, c, !path.startsWith("/"), work).catch((error: unknown) => {
    if (!isAppError(error) || error.meta["needs_guest"] !== true) throw error;
    return begin(deps, c, true, work);
  });
}

export async function readFiles<T>(
  deps: RouteDeps,
  c: AppContext,
  path: string,
  read: Read<T>,
): Promise<T> {
  const { result, end } = await beginRead(deps, c, path, read);
  end();
  return result;
}

/** The page's requests have no connection, so the body ends the lease too. */
export async function streamFiles(
  deps: RouteDeps,
  c: AppContext,
  type: string,
  path: string,
  read: Read<AsyncGenerator<Uint8Array, void>>,
): Promise<Response> {
  const { result, end } = await beginRead(deps, c, path, read);
  onResponseEnd(c, end);
  c.req.raw.signal.addEventListener("abort", end);
  return partsResponse(c, { "content-type": type }, result, end);
}

export async function changeFiles(
  deps: RouteDeps,
  c: AppContext,
  path: string,
  change: (guest: GuestAccess, absolutePath: string) => Promise<unknown>,
): Promise<void> {
  const work = async () =>
    change(await requireGuests(deps).fileAccess(param(c)), await resolvePath(deps, c, path));
  (await begin(deps, c, false, work)).end();
}
