/**
 * The rules of a node for the images that it may use: named registries, digests instead of tags,
 * and keys that must have signed an image. Patterns are read here; signatures are checked by the
 * registry client.
 */
import { AppError } from "../base/errors.ts";
import { BUILTIN_IMAGE, isBuiltinImage } from "./builtin-image.ts";
import { splitLocalImage, type LocalImageKind } from "./local-image.ts";
import { starPattern } from "../base/wildcards.ts";

/** An image as its reference names it. */
export type NamedImage =
  | {
      readonly kind: "registry";
      readonly host: string;
      readonly repository: string;
      readonly digest?: string;
    }
  | { readonly kind: "builtin" }
  /** Without a path, only the kind counts. */
  | { readonly kind: LocalImageKind; readonly path?: string };

export interface ImagePattern {
  /** The pattern as it was written. */
  readonly text: string;
  /** Reports whether it is about images on the node's own disk. */
  readonly isLocal: boolean;
  /** Number of characters that are no wildcards: the highest counts where several patterns fit. */
  readonly weight: number;
  covers(image: NamedImage): boolean;
  /** Reports whether the pattern covers any image of that registry. */
  coversHost?(host: string): boolean;
}

/** The files with the public keys of which one must have signed an image. */
export interface KeyRule {
  readonly pattern: ImagePattern;
  readonly files: readonly string[];
}

export interface ImagePolicy {
  /** Empty for every registry. */
  readonly registries: readonly ImagePattern[];
  readonly needsDigest: boolean;
  readonly keys: readonly KeyRule[];
}

/** The configuration keys of the policy. */
export interface PolicyConfig {
  readonly image_registries: readonly string[];
  readonly image_digests: "optional" | "required";
  readonly image_keys: readonly string[];
}

const HOST =
  /^[a-z0-9*](?:[a-z0-9.*-]*[a-z0-9*])?(?::[0-9*]{1,5})?$|^\[[0-9a-f:.*]+\](?::[0-9*]{1,5})?$/;
const REPOSITORY = /^[a-z0-9._/*-]+$/;

const patternWeight = (text: string): number => text.replaceAll("*", "").length;

/**
 * Reads a pattern. A host covers all of its repositories, a path only itself, and `*` stands for
 * any characters.
 * @throws Error with what is wrong
 */
export function parseImagePattern(text: string): ImagePattern {
  const given = text.trim();
  if (isBuiltinImage(given))
    return { text: given, isLocal: true, weight: 0, covers: ({ kind }) => kind === "builtin" };
  const local = splitLocalImage(given);
  if (local !== undefined) return localPattern(given, local.kind, local.rest);
  const bare = given.replace(/^(?:https?|docker):\/\//, "").replace(/(?<!\/)\/+$/, "");
  if (bare === "") throw new Error("a pattern is blank");
  const { host, path } = splitPattern(bare);
  if (/[@:]/.test(path ?? "")) {
    throw new Error(`${given} names a version: leave out the tag or digest`);
  }
  if (!HOST.test(host) || (path !== undefined && !REPOSITORY.test(path))) {
    throw new Error(`${given} is no pattern such as registry.example.com/team/*`);
  }
  const [isHost, isPath] = [starPattern(host), starPattern(path ?? "*")];
  return {
    text: given,
    isLocal: false,
    weight: patternWeight(`${host}/${path ?? ""}`),
    coversHost: (name) => isHost.test(name),
    covers: (image) =>
      image.kind === "registry" && isHost.test(image.host) && isPath.test(image.repository),
  };
}

/** Splits a pattern as references are split: without a host it is about Docker Hub. */
function splitPattern(text: string): { host: string; path?: string } {
  const slash = text.indexOf("/");
  const first = (slash === -1 ? text : text.slice(0, slash)).toLowerCase();
  const isHost = /[.:*[\]]/.test(first) || first === "localhost";
  const host = !isHost || first === "index.docker.io" ? "docker.io" : first;
  const path = isHost ? (slash === -1 ? undefined : text.slice(slash + 1)) : text;
  if (path === undefined) return { host };
  const isOfficial = host === "docker.io" && !path.includes("/") && path !== "*";
  return { host, path: isOfficial ? `library/${path}` : path };
}

function localPattern(text: string, kind: LocalImageKind, path: string): ImagePattern {
  if (!/^[/*]/.test(path)) throw new Error(`${text} needs an absolute path`);
  const isPath = starPattern(path);
  return {
    text,
    isLocal: true,
    weight: patternWeight(path),
    covers: (image) => image.kind === kind && (image.path === undefined || isPath.test(image.path)),
  };
}

/** Reads `PATTERN=FILE`. @throws Error with what is wrong */
export function parseKeyRule(text: string): { pattern: ImagePattern; file: string } {
  const at = text.indexOf("=");
  const file = text.slice(at + 1).trim();
  if (at === -1 || file === "") {
    throw new Error(`${text} is not PATTERN=FILE, such as *=/etc/templatecenter/cosign.pub`);
  }
  const pattern = parseImagePattern(text.slice(0, at));
  if (pattern.isLocal) throw new Error(`${text}: images on the disk have no signatures`);
  return { pattern, file };
}

/**
 * Returns the policy of a configuration that has been checked, or undefined if every image may be
 * used.
 */
export function imagePolicy(config: PolicyConfig): ImagePolicy | undefined {
  const registries = config.image_registries.map(parseImagePattern);
  const needsDigest = config.image_digests === "required";
  const byPattern = new Map<string, { pattern: ImagePattern; files: string[] }>();
  for (const { pattern, file } of config.image_keys.map(parseKeyRule)) {
    const known = byPattern.get(pattern.text);
    if (known === undefined) byPattern.set(pattern.text, { pattern, files: [file] });
    else known.files.push(file);
  }
  const keys = [...byPattern.values()];
  if (registries.length === 0 && !needsDigest && keys.length === 0) return undefined;
  return { registries, needsDigest, keys };
}

const refused = (
  code: "image_not_allowed" | "image_digest_required",
  rule: keyof PolicyConfig,
  reference: string,
  why: string,
): AppError =>
  new AppError(code, `image ${reference} is refused by ${rule}: ${why}`, {
    meta: { image: reference, rule },
  });

/**
 * Applies the rules that need no registry.
 * @param reference the image's reference for the error
 * @throws AppError image_not_allowed, image_digest_required
 */
export function assertImageAllowed(
  policy: ImagePolicy,
  image: NamedImage,
  reference: string,
): void {
  const { registries, needsDigest } = policy;
  const isCovered = registries.some((pattern) => pattern.covers(image));
  if (image.kind !== "registry") {
    if (isCovered) return;
    const why =
      image.kind === "builtin"
        ? `the built-in image has neither registry nor signature; to trust it, add ${BUILTIN_IMAGE} there`
        : "an image on the node's disk has neither registry nor signature; to trust those of a " +
          `folder, add ${image.kind}:/FOLDER/* there`;
    throw refused("image_not_allowed", "image_registries", reference, why);
  }
  if (registries.length > 0 && !isCovered) {
    const allowed = registries.map(({ text }) => text).join(", ");
    const why = `it allows only ${allowed}; use an image from there, or add this one's repository`;
    throw refused("image_not_allowed", "image_registries", reference, why);
  }
  if (needsDigest && image.digest === undefined) {
    const why = `a tag can be moved; name the image by its digest: ${image.host}/${image.repository}@sha256:…`;
    throw refused("image_digest_required", "image_digests", reference, why);
  }
}

/** @throws AppError image_not_allowed if the policy allows no image of that registry */
export function assertRegistryAllowed(policy: ImagePolicy | undefined, host: string): void {
  const { registries = [] } = policy ?? {};
  if (registries.length === 0 || registries.some((pattern) => pattern.coversHost?.(host))) return;
  const allowed = registries.map(({ text }) => text).join(", ");
  const message = `registry ${host} is refused by image_registries: it allows only ${allowed}`;
  throw new AppError("image_not_allowed", message, { meta: { rule: "image_registries" } });
}

/** Returns the rule for an image's signature: that of the pattern that fits most closely. */
export function keyRuleFor(policy: ImagePolicy, image: NamedImage): KeyRule | undefined {
  const fitting = policy.keys.filter(({ pattern }) => pattern.covers(image));
  const weight = Math.max(...fitting.map(({ pattern }) => pattern.weight));
  const closest = fitting.filter(({ pattern }) => pattern.weight === weight);
  const [first] = closest;
  return first && { pattern: first.pattern, files: closest.flatMap(({ files }) => files) };
}
