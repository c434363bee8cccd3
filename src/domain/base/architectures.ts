/** The processor architectures of guests, by the names that OCI images use. */
import { AppError } from "./errors.ts";

export interface Architecture {
  /** As `uname -m` prints it. */
  readonly uname: string;
  /** As `process.arch` has it. */
  readonly node: string;
  /** The end of the names of the shipped programs. */
  readonly programSuffix: string;
  /** QEMU's machine type, which the versions of a saved guest name. */
  readonly machine: string;
  /** The package that has its QEMU, in each family of distributions. */
  readonly qemuPackages: Readonly<Record<"debian" | "fedora" | "arch", string>>;
  /** `e_machine` in its ELF files. */
  readonly elfMachine: number;
}

export const ARCHITECTURES: Readonly<Record<string, Architecture>> = {
  amd64: {
    uname: "x86_64",
    node: "x64",
    programSuffix: "x86-64",
    machine: "microvm",
    qemuPackages: {
      debian: "qemu-system-x86",
      fedora: "qemu-system-x86-core",
      arch: "qemu-system-x86",
    },
    elfMachine: 62,
  },
  // A type with a version has the same devices and addresses in every later QEMU.
  arm64: {
    uname: "aarch64",
    node: "arm64",
    programSuffix: "arm64",
    machine: "virt-7.2",
    qemuPackages: {
      debian: "qemu-system-arm",
      fedora: "qemu-system-aarch64-core",
      arch: "qemu-system-aarch64",
    },
    elfMachine: 183,
  },
};

/** Of records and nodes that name none. */
export const DEFAULT_ARCHITECTURE = "amd64";
export const PLATFORM_DETAIL = "must be linux/amd64 or linux/arm64";

/** Reads `linux/arm64`, `aarch64` and the like. Undefined for every other platform. */
export function parseArchitecture(text: string): string | undefined {
  const name = text
    .toLowerCase()
    .replace(/^linux\//, "")
    .replace(/(?<=amd64|x86.64)\/v1$|(?<=arm64|aarch64)\/v8$/, "");
  return Object.entries(ARCHITECTURES).find(([key, architecture]) =>
    [key, architecture.uname, architecture.node, architecture.programSuffix].includes(name),
  )?.[0];
}

/** @throws AppError driver_unavailable */
export function describeArchitecture(name: string): Architecture {
  const found = Object.hasOwn(ARCHITECTURES, name) ? ARCHITECTURES[name] : undefined;
  if (found !== undefined) return found;
  throw new AppError("driver_unavailable", `sandboxes need an x86-64 or arm64 host, not ${name}`);
}

interface WithArchitecture {
  readonly architecture?: string | undefined;
}

export const getArchitecture = (value: WithArchitecture | undefined): string =>
  value?.architecture || DEFAULT_ARCHITECTURE;

/** Leaves the default out, so that each record has one form, and keys made from it stay the same. */
export const architectureField = (
  value: WithArchitecture | undefined,
): { architecture?: string } =>
  getArchitecture(value) === DEFAULT_ARCHITECTURE ? {} : { architecture: getArchitecture(value) };

/** Finds the architecture of a saved guest by the machine in its versions. */
export const findSavedArchitecture = ({ machine }: { readonly machine?: string }): string =>
  Object.keys(ARCHITECTURES).find((name) => ARCHITECTURES[name]?.machine === machine) ??
  DEFAULT_ARCHITECTURE;

export interface WithArchitectures {
  readonly architectures?: readonly string[] | undefined;
}

/** The architecture that a node's sandboxes have if their template offers it. */
export const getPreferredArchitecture = (node: WithArchitectures | undefined): string =>
  node?.architectures?.[0] ?? DEFAULT_ARCHITECTURE;

export const runsArchitecture = (node: WithArchitectures, architecture: string): boolean =>
  node.architectures?.includes(architecture) ?? architecture === DEFAULT_ARCHITECTURE;

/** Lists what the nodes run: first what any of them prefers, each in the order of the nodes. */
export const listArchitectures = (nodes: readonly WithArchitectures[]): string[] => [
  ...new Set([
    ...nodes.map(getPreferredArchitecture),
    ...nodes.flatMap((node) => node.architectures ?? []),
  ]),
];

/** Follows the id of a node. */
export const describeUnrun = (architecture: string): string =>
  `does not run ${architecture} guests`;

export const EMULATION_HINT =
  "add a node of that architecture, or let a node emulate it with the setting architectures";

interface WithVariants extends WithArchitecture {
  readonly variants?: readonly {
    architecture: string;
    status: string;
    template_id?: string;
    error?: string;
  }[];
}

/** Lists a template's architectures for a reader. Blank if there is only the default. */
export function formatArchitectures(template: WithVariants): string {
  const { architecture = "", variants } = template;
  if (variants === undefined) return architecture;
  const others = variants.map(
    (variant) =>
      `${variant.architecture} (${variant.status}: ${variant.status.endsWith("READY") ? variant.template_id : (variant.error ?? variant.template_id)})`,
  );
  return [getArchitecture(template), ...others].join(", ");
}
