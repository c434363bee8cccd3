/**
 * Keeps the lists of packages beside the artifacts. The node that builds an artifact reads its list
 * from the finished tree; nodes that fetch the artifact get the list as well, or request it when
 * somebody wants to see it.
 */
import { createHash } from "node:crypto";
import { promisify } from "node:util";
import { gunzip, gzip } from "node:zlib";
import { z } from "zod";
import {
  AppError,
  PACKAGE_KINDS,
  errorText,
  shortTextSchema,
  type ArtifactRecord,
  type ArtifactStore,
  type PackageList,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { HolderRpc } from "../disk/disk-rpc.ts";

/** The longest list has 20,000 packages of some 60 bytes. */
const INFLATED_BYTES = 32 * 1024 * 1024;

const storedSchema = z.looseObject({
  version: z.literal(1),
  distribution: shortTextSchema,
  packages: z
    .array(z.tuple([z.enum(PACKAGE_KINDS), shortTextSchema, shortTextSchema, shortTextSchema]))
    .max(100_000),
  /** By position in `packages`; null for a package without a source. */
  sources: z
    .array(z.tuple([shortTextSchema, shortTextSchema]).nullable())
    .max(100_000)
    .optional(),
  unread: z.array(z.string().max(8_192)).max(100),
});

/** A list as it is stored and sent, and the digest of its text, which is the same everywhere. */
export interface EncodedPackages {
  readonly bytes: Uint8Array;
  readonly digest: string;
}

export async function encodePackages({
  distribution,
  packages,
  unread,
}: PackageList): Promise<EncodedPackages> {
  const rows = packages.map((installedPackage) => [
    installedPackage.kind,
    installedPackage.name,
    installedPackage.version,
    installedPackage.architecture,
  ]);
  const sources = packages.map(({ source }) => (source ? [source.name, source.version] : null));
  const text = JSON.stringify({ version: 1, distribution, packages: rows, sources, unread });
  return { bytes: await promisify(gzip)(text), digest: computeDigest(text) };
}

/** Describes a list that is stored already. */
export const toEncodedPackages = async (bytes: Uint8Array): Promise<EncodedPackages> => ({
  bytes,
  digest: computeDigest(await inflate(bytes)),
});

const computeDigest = (text: string): string =>
  `sha256:${createHash("sha256").update(text).digest("hex")}`;

const inflate = async (bytes: Uint8Array): Promise<string> =>
  (await promisify(gunzip)(bytes, { maxOutputLength: INFLATED_BYTES })).toString("utf8");

async function decodePackages(bytes: Uint8Array): Promise<PackageList> {
  const stored: unknown = JSON.parse(await inflate(bytes));
  const { distribution, packages, sources, unread } = storedSchema.parse(stored);
  const named = packages.map(([kind, name, version, architecture], index) => {
    const row = sources?.[index];
    return {
      kind,
      name,
      version,
      architecture,
      ...(row && { source: { name: row[0], version: row[1] } }),
    };
  });
  return { distribution, packages: named, unread };
}

export interface PackageLists {
  /** @throws AppError packages_unknown, peer_unreachable */
  read(artifact: ArtifactRecord): Promise<PackageList>;
  /** Gets the list of an artifact that was fetched. After an error, `read` gets it. */
  follow(artifact: ArtifactRecord): Promise<void>;
}

export function createPackageLists(
  deps: NodeDeps<"nodeId" | "log" | "catalog" | "isUp"> & {
    readonly store: Pick<ArtifactStore, "packages" | "keepPackages">;
    readonly holderRpc: Pick<HolderRpc, "packages">;
  },
): PackageLists {
  const { catalog, store, holderRpc, log, nodeId } = deps;

  /** Accepts only what the artifact's maker has signed, because any member may respond. */
  const isGenuine = async ({ provenance }: ArtifactRecord, bytes: Uint8Array) =>
    provenance?.packages_digest === computeDigest(await inflate(bytes));

  const fetch = async (artifact: ArtifactRecord): Promise<Uint8Array | undefined> => {
    const { artifact_id: id, digest } = artifact;
    const owners = [...catalog.list("holding", { id })].map(({ owner }) => owner);
    const holders = new Set([artifact.built_on ?? "", ...owners]);
    let isAnyDown = false;
    for (const holder of holders) {
      if (holder === nodeId || holder === "") continue;
      try {
        if (!deps.isUp(holder)) throw new AppError("peer_unreachable", `${holder} is down`);
        const bytes = await holderRpc.packages(holder, digest);
        if (bytes === undefined || !(await isGenuine(artifact, bytes))) continue;
        await store.keepPackages(digest, bytes);
        return bytes;
      } catch (error) {
        isAnyDown = true;
        const fields = { node_id: holder, artifact_id: id, reason: errorText(error) };
        log.debug("a node did not send a list of packages", fields);
      }
    }
    if (!isAnyDown) return undefined;
    const text = `the nodes that have the packages of artifact ${id} cannot be reached`;
    throw new AppError("peer_unreachable", text);
  };

  return {
    async read(artifact) {
      const { artifact_id: id, digest, provenance } = artifact;
      const own = await store.packages(digest);
      const isListed = provenance?.packages_digest !== undefined;
      const bytes = own ?? (isListed ? await fetch(artifact) : undefined);
      if (bytes !== undefined) return decodePackages(bytes);
      throw new AppError(
        "packages_unknown",
        `the packages of artifact ${id} were not listed: they are read when an image or steps are built, ` +
          "and neither bundles nor sandboxes have such a list",
        { meta: { artifact_id: id } },
      );
    },
    async follow(artifact) {
      if (artifact.provenance?.packages_digest === undefined) return;
      if ((await store.packages(artifact.digest)) === undefined) await fetch(artifact);
    },
  };
}
