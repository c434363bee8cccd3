/** The results of `doctor --sandboxes`, and their text. */
import type { Finding } from "../../domain/index.ts";
import type { Output } from "../../client/api/plain-text.ts";

/** The keys are the fields of the JSON output. */
const FIGURES = {
  template_ms: ["convert, boot and save a template", "ms"],
  start_ms: ["start from a template, until output", "ms"],
  command_ms: ["a command in a running sandbox", "ms"],
  pause_ms: ["pause", "ms"],
  resume_ms: ["resume, until output", "ms"],
  fork_ms: ["fork, until the copy's output", "ms"],
  download_mb_per_s: ["download in a guest", "MB/s"],
  upload_mb_per_s: ["upload in a guest", "MB/s"],
  burst_ms: ["first burst, until the last output", "ms"],
  private_mib: ["private memory of each, without translated code", "MiB"],
  main_thread_ms: ["serial cost of each (daemon's main thread)", "ms"],
  max_starts_per_s: ["estimate from that: most starts, with any cores", "a second"],
  image_start_ms: ["start from an image, until output", "ms"],
  run_ms: ["run --rm IMAGE true, whole process", "ms"],
} as const;

export type Figures = Partial<Record<keyof typeof FIGURES, number>>;

export interface HostReport {
  /** Absent if no guest has booted. */
  accelerator?: "kvm" | "emulation";
  readonly host_kernel: string;
  readonly runs: number;
  readonly burst: number;
  /** The checks end at the first failure, except for the clean-up. */
  readonly items: Finding[];
  readonly figures: Figures;
  /** After a failure: the last lines of the temporary daemon. */
  log?: string[];
}

/** The columns have fixed widths, because each line is printed when its check ends. */
export const formatFinding = ({ result, check, detail, fix }: Finding): Output => [
  `${result.padEnd(6)}${check.padEnd(13)}${detail}\n`,
  fix === undefined ? "" : `      fix: ${fix}\n`,
];

export function formatSummary({ figures, log = [], ...host }: HostReport): Output {
  const rows = Object.entries(FIGURES).flatMap(([key, [name, unit]]) => {
    const value = figures[key as keyof Figures];
    if (value === undefined) return [];
    return `${name.padEnd(48)}${value.toFixed(value < 10 ? 1 : 0).padStart(7)} ${unit}`;
  });
  const mode = host.accelerator === "kvm" ? "KVM" : "emulation";
  const medians = host.runs > 1 ? `; repeated steps give the median of ${host.runs}` : "";
  const toSection = (title: string, lines: string[]) =>
    lines.length === 0 ? "" : ["", `${title}:`, ...lines].map((line) => `${line}\n`);
  return [
    toSection(`Figures with ${mode} on Linux ${host.host_kernel}${medians}`, rows),
    toSection("The log of the temporary daemon", log),
  ];
}
