/** Chooses the manifest of an index that matches a platform. */
import { AppError } from "../../domain/index.ts";
import type { Platform } from "../../domain/index.ts";

/** Description of a manifest in an index. Builders leave blank what they don't know. */
export interface PlatformEntry {
  readonly platform?:
    | { readonly os: string; readonly architecture: string; readonly variant?: string | undefined }
    | undefined;
  readonly annotations?: Readonly<Record<string, string>> | null | undefined;
}

/**
 * Variants that are acceptable if none was requested, best first. For other architectures, any
 * variant is. Almost every host runs amd64's v2 and v3; few run v4.
 */
const BASELINE: Readonly<Record<string, readonly string[]>> = {
  amd64: ["", "v1", "v2", "v3"],
  arm64: ["", "v8"],
  arm: ["", "v7", "v6", "v5"],
};

/** Names that other tools use for the architectures of the image format. */
const ALIASES: Readonly<Record<string, string>> = {
  x86_64: "amd64",
  "x86-64": "amd64",
  aarch64: "arm64",
  armhf: "arm",
  armel: "arm",
  i386: "386",
  i686: "386",
};

/** Converts an architecture to the image format's name. Unknown names are kept. */
export function normalizeArchitecture(name: string): string {
  const lower = name.toLowerCase();
  return ALIASES[lower] ?? lower;
}

/** Reports whether an image of that description runs on the platform. Blanks match anything. */
export const isForPlatform = (
  { os, architecture }: { readonly os: string; readonly architecture: string },
  platform: Platform,
): boolean =>
  (os === "" || os.toLowerCase() === platform.os) &&
  (architecture === "" || normalizeArchitecture(architecture) === platform.architecture);

export const platformText = (platform: {
  os: string;
  architecture: string;
  variant?: string | undefined;
}): string => [platform.os, platform.architecture, platform.variant].filter(Boolean).join("/");

/** Variants that run on the platform, best first. A CPU of level n also runs lower levels. */
function acceptableVariants(platform: Platform): readonly string[] | undefined {
  const requested = platform.variant ?? "";
  if (requested === "") return BASELINE[platform.architecture];
  const level = /^v([1-9])$/.exec(requested)?.[1];
  const below = Array.from({ length: Number(level ?? 1) - 1 }, (_, index) => `v${index + 1}`);
  return [requested, ...below.reverse(), ""];
}

/** Attestations are stored in indexes as manifests for a platform that does not exist. */
export const isAttestation = (descriptor: PlatformEntry): boolean =>
  descriptor.annotations?.["vnd.docker.reference.type"] === "attestation-manifest" ||
  (descriptor.platform?.os === "unknown" && descriptor.platform.architecture === "unknown");

const isUnnamed = ({ platform }: PlatformEntry): boolean => (platform?.architecture ?? "") === "";

/**
 * Returns the descriptor with the best platform. A single descriptor without a platform is
 * accepted, because the image's config is checked later anyway.
 * @throws AppError image_platform_missing with `meta.available`
 */
export function choosePlatform<Entry extends PlatformEntry>(
  descriptors: readonly Entry[],
  platform: Platform,
): Entry {
  const images = descriptors.filter((descriptor) => !isAttestation(descriptor));
  const fitting = images.filter(
    (descriptor) =>
      !isUnnamed(descriptor) &&
      descriptor.platform !== undefined &&
      isForPlatform(descriptor.platform, platform),
  );
  const variants = acceptableVariants(platform);
  if (variants === undefined && fitting[0] !== undefined) return fitting[0];
  for (const variant of variants ?? []) {
    const found = fitting.find((descriptor) => (descriptor.platform?.variant ?? "") === variant);
    if (found !== undefined) return found;
  }
  const unnamed = images.filter(isUnnamed);
  if (unnamed.length === 1 && unnamed[0] !== undefined) return unnamed[0];
  throw platformMissing(
    platform,
    images.map(({ platform: at }) => (at && platformText(at)) || "unnamed"),
  );
}

export const platformMissing = (platform: Platform, available: readonly string[]): AppError => {
  const listed = [...new Set(available)].slice(0, 50);
  const there = listed.length === 0 ? "nothing" : listed.join(", ");
  return new AppError(
    "image_platform_missing",
    `the image has no variant for ${platformText(platform)}; it has ${there}`,
    { meta: { platform: platformText(platform), available: listed } },
  );
};

const ARCHITECTURES: Readonly<Record<string, string>> = { x64: "amd64", arm64: "arm64" };

/** Converts the architecture of Node.js to the image format's name. Unknown names are kept. */
export const hostPlatform = (arch: string): Platform => ({
  os: "linux",
  architecture: ARCHITECTURES[arch] ?? arch,
});
