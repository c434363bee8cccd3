/** Lists the packages in a root filesystem that a guest has written, in a thread of its own. */
import { once } from "node:events";
import type { PackageList, PackageQuery } from "../../domain/index.ts";
import { THREAD_ENTRY, returnThread, takeThread } from "./build-threads.ts";
import type { PackagesInput } from "./rootfs-messages.ts";

/**
 * @returns undefined if the packages are those of `query.since`
 * @throws Error if the filesystem can't be read; the signal's error
 */
export async function listRootfsPackages(
  query: PackageQuery,
  signal: AbortSignal,
): Promise<PackageList | undefined> {
  if (THREAD_ENTRY === null) {
    return (await import("./packages/file-packages.ts")).answerQuery(query);
  }
  const thread = takeThread(THREAD_ENTRY, "packages");
  try {
    thread.postMessage({ role: "packages", query } satisfies PackagesInput);
    const [list] = (await once(thread, "message", { signal })) as [PackageList | undefined];
    await returnThread(thread, THREAD_ENTRY, "packages", 0);
    return list;
  } catch (error) {
    await thread.terminate();
    throw error;
  }
}
