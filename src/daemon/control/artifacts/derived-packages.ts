/** Lists the packages of a root filesystem that a build or a commit has made. */
import {
  errorText,
  type ArtifactStore,
  type PackageList,
  type PackageQuery,
} from "../../../domain/index.ts";
import { encodePackages, toEncodedPackages, type EncodedPackages } from "./package-lists.ts";
import type { Derived } from "./publish-changes.ts";

export interface DerivedPackageDeps {
  readonly store: Pick<ArtifactStore, "packages">;
  /** With `since`, it returns undefined if the packages are the same as there. */
  readonly listPackages: (
    wanted: PackageQuery,
    signal: AbortSignal,
  ) => Promise<PackageList | undefined>;
}

interface Hooks {
  readonly signal: AbortSignal;
  readonly say: (message: string, level: "warn") => void;
}

/** Equal bytes share one list. A filesystem that cannot be read does not fail the job. */
export async function listDerivedPackages(
  { store, listPackages }: DerivedPackageDeps,
  { digest, rootfs, parent, changed = [] }: Partial<Derived> & Pick<Derived, "digest" | "rootfs">,
  { signal, say }: Hooks,
): Promise<EncodedPackages | undefined> {
  try {
    const stored = await store.packages(digest);
    if (stored !== undefined) return await toEncodedPackages(stored);
    const inherited = parent && (await store.packages(parent.digest));
    const since = inherited && parent && { rootfs: parent.rootfs, changed };
    const list = await listPackages({ rootfs, since }, signal);
    if (list !== undefined) return await encodePackages(list);
    return inherited && (await toEncodedPackages(inherited));
  } catch (error) {
    say(`the packages are not listed: ${errorText(error)}`, "warn");
    return undefined;
  }
}
