/** Computes the SHA-256 of stored artifacts, which other programs check their downloads against. */
import type { ArtifactStore } from "../../domain/index.ts";
import type { SumFile } from "../../system/bulk/file-sum.ts";
import type { ArtifactSums } from "../http/kit/ports.ts";

/** Each file is read once, on demand: its bytes never change. */
export function createArtifactSums(deps: {
  readonly store: Pick<ArtifactStore, "findDigest" | "packed">;
  readonly sumFile: SumFile;
}): ArtifactSums {
  const known = new Map<string, string>();
  const inFlight = new Map<string, Promise<string>>();
  const read = async (digest: string, stored: { path: string; isPacked?: boolean }) => {
    try {
      const packed = stored.isPacked === true ? deps.store.packed : undefined;
      const sum = await (packed?.sum(digest) ?? deps.sumFile(stored.path));
      known.set(digest, sum);
      return sum;
    } finally {
      inFlight.delete(digest);
    }
  };
  const getSum = async (digest: string): Promise<string> => {
    const stored = deps.store.findDigest(digest);
    const found = known.get(digest) ?? inFlight.get(digest);
    if (found !== undefined || stored === undefined) return found ?? "";
    const begun = read(digest, stored);
    inFlight.set(digest, begun);
    return begun;
  };
  return {
    getSum,
    known(digest) {
      // The caller gets the sum later: it polls until its job has ended.
      if (!known.has(digest)) void getSum(digest).catch(() => undefined);
      return known.get(digest) ?? "";
    },
  };
}
