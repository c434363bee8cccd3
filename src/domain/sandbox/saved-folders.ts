/**
 * A guest's memory has the mounts of its host folders. In a copy of that guest, programs wait for
 * these mounts and then fail, unless a client serves the folders to the copy too.
 */
import { AppError } from "../base/errors.ts";
import type { SandboxRequest } from "../records/request-schema.ts";

type WithFolders = Pick<SandboxRequest, "guest">;

const listPaths = ({ guest }: WithFolders): string[] =>
  (guest?.folders ?? []).map(({ path }) => path);

const ADVICE = {
  commit: "commit only its disk, with --no-memory",
  fork: "start sandboxes with -v from a snapshot that was taken with --no-memory",
  start: "give the same folders with -v, or start from the disk alone with --boot",
} as const;

/**
 * @param served the request of the copy, if a client serves folders to it
 * @throws AppError sandbox_has_volumes
 */
export function assertFoldersServed(
  operation: keyof typeof ADVICE,
  saved: WithFolders & { readonly id: string },
  served: WithFolders = {},
): void {
  const paths = listPaths(saved).filter((path) => !listPaths(served).includes(path));
  if (paths.length === 0) return;
  throw new AppError(
    "sandbox_has_volumes",
    `${saved.id} has a host folder at ${paths.join(", ")}, which no client would serve to the new sandboxes: ${ADVICE[operation]}`,
    { meta: { paths } },
  );
}
