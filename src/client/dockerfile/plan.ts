/** The plan of a build: a request for a template, before its files are packed. */
import type { BuildStage, BuildStep, BuildTemplateRequest } from "../../domain/index.ts";

/** Copies files of the context, or of the Dockerfile itself. */
export interface ContextCopy {
  readonly type: "context";
  readonly at: string;
  readonly line: number;
  readonly sources: readonly string[];
  /** Files whose content is written in the Dockerfile. */
  readonly inline: readonly { readonly name: string; readonly content: string }[];
  readonly exclude: readonly string[];
  /** Keeps the folders of the sources' paths. */
  readonly parents: boolean;
  /** Archives among the sources are unpacked. */
  readonly unpacks: boolean;
  readonly to: string;
  readonly partial?: boolean | undefined;
  readonly owner?: string;
  readonly mode?: string;
  readonly chmod?: string;
}

export type PlannedStep = BuildStep | ContextCopy;

export interface PlannedStage extends Omit<BuildStage, "steps"> {
  readonly steps: PlannedStep[];
  /** For each step the instruction that it belongs to. */
  readonly labels: string[];
}

export interface BuildPlan {
  readonly stages: readonly PlannedStage[];
  readonly image_changes: NonNullable<BuildTemplateRequest["image_changes"]>;
  readonly probe?: NonNullable<BuildTemplateRequest["probe"]>;
  /** Location of the HEALTHCHECK that the probe comes from. */
  readonly probeAt?: string;
  /** There is no command, or a shell or the like, which exits at once without a terminal. */
  readonly idles: boolean;
  /** Remarks for the author, with the line. */
  readonly notes: readonly string[];
}
