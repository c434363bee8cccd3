export interface Binary {
  /** The folder of its sources, relative to `SOURCES`. */
  readonly folder: string;
  readonly architecture: string;
  /** The compiled file in the repository. */
  readonly path: string;
  readonly flags: readonly string[];
}
type Name =
  | "agent"
  | "copy-files"
  | "grow-volume"
  | "mount-volumes"
  | "run-command"
  | "launcher"
  | "netfilter"
  | "spawner"
  | "file-calls"
  | "allocator"
  | "open-shim";

export const SOURCES: string;
export const MANIFEST: string;
export const SANITIZERS: readonly string[];
export const BINARIES: Readonly<Record<Name, Binary>>;
export const SHIPPED: Readonly<Record<string, Binary>>;
export const AGENT: string;
export const NETFILTER: string;
export function compile(binary: Binary, to: string): void;
export function compileSanitized(binary: Binary, to: string): void;
export function computeDigests(
  binary: Binary,
  sources?: string,
): { sources: string; binary: string };
export function describeToolchain(): Record<string, { gcc: string; ld: string; musl: string }>;
