/** Lists the packages in a root filesystem that a guest has written, in a thread of its own. */
import { once } from "node:events";
import type { PackageList, RootfsLocation } from "../../domain/index.ts";
import { THREAD_ENTRY, takeThread } from "./build-threads.ts";
import type { PackagesInput } from "./rootfs-messages.ts";

/** @throws Error if the filesystem can't be read; the signal's error */
export async function listRootfsPackages(
  rootfs: RootfsLocation,
  signal: AbortSignal,
): Promise<PackageList> {
  if (THREAD_ENTRY === null) {
    return (await import("./packages/file-packages.ts")).readFilePackages(rootfs);
  }
  const thread = takeThread(THREAD_ENTRY, "packages");
  try {
    thread.postMessage({ role: "packages", rootfs } satisfies PackagesInput);
    const [list] = (await once(thread, "message", { signal })) as [PackageList];
    return list;
  } finally {
    await thread.terminate();
  }
}
