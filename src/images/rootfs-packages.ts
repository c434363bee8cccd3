/** Lists the packages in a root filesystem that a guest has written, in a thread of its own. */
import { untilAborted } from "../domain/core.ts";
import type { PackageList, PackageQuery } from "../domain/index.ts";
import { THREAD_ENTRY, returnThread, takeThread } from "./build-threads.ts";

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
    const list = await untilAborted(thread.remote.listPackages(query), signal);
    await returnThread(thread, 0);
    return list;
  } catch (error) {
    await thread.worker.terminate();
    throw error;
  }
}
