/**
 * Adds files to the root filesystem after the image's layers: first the in-guest agent, then the
 * CubeEgress root CA (the certificate authority of the fleet's egress proxy). Paths are resolved
 * inside the image, including absolute symlinks such as Fedora's
 * /etc/ssl/certs/ca-certificates.crt.
 * New files belong to root, with mode 0644 (the agent 0755) and the epoch as their time, so that
 * builds are reproducible. An existing certificate bundle keeps its time, owner and attributes.
 */
import { splitPath } from "../../domain/core.ts";
import type { InjectInputs, InjectResult } from "../../domain/index.ts";
import type { CaCertificate } from "./ca.ts";
import type { LayerLimits } from "../../formats/tar/limits.ts";
import type { DirectoryRef } from "./tree-path.ts";
import type { NodeMetadata, RootfsTree, TreeNode } from "../rootfs-tree.ts";
import { bundleContains, parseCas } from "./ca.ts";
import { imageError } from "../../formats/image-error.ts";
import { IMPLIED_DIRECTORY, TreePaths } from "./tree-path.ts";

const ENVD_PATH = "usr/local/bin/envd";
const SEED_PATH = "etc/ssl/certs/ca-certificates.crt";
const BUNDLE_PATHS = [
  SEED_PATH,
  "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
  "etc/pki/tls/certs/ca-bundle.crt",
];
const ANCHOR_DIRECTORIES = [
  "usr/local/share/ca-certificates",
  "etc/pki/ca-trust/source/anchors",
  "etc/ca-certificates/trust-source",
];
const ANCHOR_NAME = "cube-egress-root.crt";

/** A location in the tree: a directory, a name in it, and the existing entry. */
interface TreeLocation {
  readonly directory: DirectoryRef;
  readonly name: string;
  readonly node: TreeNode | undefined;
}

/**
 * Writes nothing if it already ran on this tree. A CA that the image already contains everywhere
 * counts as injected.
 * @throws AppError ca_invalid before anything is written
 */
export async function injectFiles(
  tree: RootfsTree,
  inputs: InjectInputs,
  limits: LayerLimits,
): Promise<InjectResult> {
  const ca = inputs.caPem === undefined ? undefined : parseCas(inputs.caPem);
  const injector = new Injector(tree, limits);
  if (inputs.envd !== undefined) await injector.installEnvd(inputs.envd);
  const certificates =
    ca === undefined
      ? { ca_baked: false, ca_seeded: false, ca_targets_written: 0 }
      : await injector.installCa(ca);
  return { ...certificates, envd_installed: inputs.envd !== undefined };
}

class Injector {
  readonly #tree: RootfsTree;
  readonly #paths: TreePaths;
  readonly #limits: LayerLimits;

  constructor(tree: RootfsTree, limits: LayerLimits) {
    this.#tree = tree;
    this.#limits = limits;
    this.#paths = new TreePaths(tree, limits);
  }

  async installEnvd(envd: Uint8Array): Promise<void> {
    const location = this.#find(ENVD_PATH, true);
    if (location === undefined) throw unusable(ENVD_PATH);
    if (await this.#hasContent(location.node, envd, 0o755)) return;
    this.#write(location, envd, { ...IMPLIED_DIRECTORY, mode: 0o755 });
  }

  async installCa(ca: readonly CaCertificate[]): Promise<Omit<InjectResult, "envd_installed">> {
    let written = 0;
    let found = 0;
    for (const path of BUNDLE_PATHS) {
      const outcome = await this.#appendToBundle(path, ca);
      if (outcome === "written") written++;
      if (outcome !== "absent") found++;
    }
    for (const path of ANCHOR_DIRECTORIES) {
      const outcome = await this.#writeAnchor(path, ca);
      if (outcome === "written") written++;
      if (outcome !== "absent") found++;
    }
    if (found > 0) return { ca_baked: true, ca_seeded: false, ca_targets_written: written };
    const location = this.#find(SEED_PATH, true);
    if (location === undefined) throw unusable(SEED_PATH);
    this.#write(location, toPemBytes(ca), { ...IMPLIED_DIRECTORY, mode: 0o644 });
    return { ca_baked: true, ca_seeded: true, ca_targets_written: 1 };
  }

  async #appendToBundle(path: string, ca: readonly CaCertificate[]): Promise<Outcome> {
    const location = this.#find(path, false);
    if (location?.node?.kind !== "file") return "absent";
    const bundle = await this.#tree.readFile(location.node);
    const missing = ca.filter(({ der }) => !bundleContains(bundle, der));
    if (missing.length === 0) return "present";
    const newline = bundle.length > 0 && bundle[bundle.length - 1] !== 10 ? "\n" : "";
    const content = Buffer.concat([bundle, Buffer.from(newline), toPemBytes(missing)]);
    this.#write(location, content, { ...location.node.metadata, mode: 0o644 });
    return "written";
  }

  async #writeAnchor(path: string, ca: readonly CaCertificate[]): Promise<Outcome> {
    const directory = this.#paths.directory(path.split("/"), LOOKUP_ONLY);
    if (directory === undefined) return "absent";
    const content = toPemBytes(ca);
    const node = this.#tree.child(directory.node, ANCHOR_NAME);
    if (await this.#hasContent(node, content)) return "present";
    const location = { directory, name: ANCHOR_NAME, node };
    this.#write(location, content, { ...IMPLIED_DIRECTORY, mode: 0o644 });
    return "written";
  }

  /** Returns the file at the end of the path, following symlinks. */
  #find(path: string, create: boolean): TreeLocation | undefined {
    let parts = path.split("/");
    for (let hop = 0; hop < this.#limits.linkHops; hop++) {
      const name = parts.at(-1) ?? "";
      const directory = this.#paths.directory(parts.slice(0, -1), { ...LOOKUP_ONLY, create });
      if (directory === undefined) return undefined;
      const node = this.#tree.child(directory.node, name);
      if (node?.kind === "directory") return undefined;
      if (node?.kind !== "symlink") return { directory, name, node };
      const target = node.target ?? "";
      const base = target.startsWith("/") ? [] : directoryPath(directory);
      const joined = lexicalJoin(base, target);
      if (joined.length === 0) return undefined;
      parts = joined;
    }
    return undefined;
  }

  async #hasContent(
    node: TreeNode | undefined,
    content: Uint8Array,
    mode?: number,
  ): Promise<boolean> {
    if (node?.kind !== "file" || node.sizeBytes !== content.length) return false;
    if (mode !== undefined && node.metadata.mode !== mode) return false;
    return Buffer.from(content).equals(await this.#tree.readFile(node));
  }

  #write(location: TreeLocation, content: Uint8Array, metadata: NodeMetadata): void {
    const writer = this.#tree.addFile(
      location.directory.node,
      location.name,
      metadata,
      content.length,
    );
    writer.write(content);
    writer.end();
  }
}

const toPemBytes = (certificates: readonly CaCertificate[]): Buffer =>
  Buffer.from(certificates.map(({ pem }) => pem).join(""), "latin1");

type Outcome = "absent" | "present" | "written";

const LOOKUP_ONLY = { create: false } as const;

function directoryPath(directory: DirectoryRef): string[] {
  const parts: string[] = [];
  for (let at: DirectoryRef | undefined = directory; at?.parent !== undefined; at = at.parent) {
    parts.unshift(at.name);
  }
  return parts;
}

/**
 * Resolves a symlink's target relative to its real directory; `..` stops at the root. Components
 * before a `..` are not checked for symlinks, because such links practically don't occur.
 */
const lexicalJoin = (base: readonly string[], target: string): string[] =>
  splitPath([...base, target].join("/"));

const unusable = (path: string) =>
  imageError("parent_not_directory", `/${path} cannot be written into the image`, { path });
