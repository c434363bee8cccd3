/** The variables and settings of one stage. */
import {
  DEFAULT_VARIABLES,
  errorText,
  expandVariables,
  type VariableLookup,
  variablesProblem,
} from "../../domain/core.ts";
import type { BuildTemplateRequest, ImageInspection } from "../../domain/index.ts";
import type { Findings } from "./findings.ts";
import { withoutQuotes, type Escape } from "./words.ts";

export type ParentImage = Pick<ImageInspection, "env" | "shell" | "on_build">;

/** Settings of the image, which a stage inherits from its parent stage. */
export interface ImageSettings {
  entrypoint?: string[];
  cmd?: string[];
  readonly ports: Set<number>;
  readonly labels: Map<string, string>;
  /** What only an image keeps, and a template does not. */
  extras: NonNullable<BuildTemplateRequest["image_changes"]>;
  /** Its command runs in the finished image, so it is read with the last values of variables. */
  healthCheck?:
    { readonly line: number; readonly command: string; readonly startMs: number } | undefined;
}

export class Scope {
  readonly env: Map<string, string>;
  readonly args: Map<string, string>;
  readonly image: ImageSettings;
  shell: readonly string[];
  /** The stage itself has a CMD, which its ENTRYPOINT keeps. */
  hasOwnCmd = false;
  readonly #escape: Escape;
  readonly #findings: Findings;

  constructor(findings: Findings, escape: Escape, parent?: Scope) {
    this.#findings = findings;
    this.#escape = escape;
    this.env = new Map(parent?.env);
    this.args = new Map(parent?.args);
    this.shell = parent?.shell ?? ["/bin/sh", "-c"];
    this.image = {
      ...parent?.image,
      ports: new Set(parent?.image.ports),
      labels: new Map(parent?.image.labels),
      extras: { ...parent?.image.extras },
    };
  }

  /** Takes over the variables and the shell of the parent image. */
  inherit({ env, shell }: ParentImage): void {
    for (const pair of env) {
      const [name = "", ...value] = pair.split("=");
      this.env.set(name, value.join("="));
    }
    if (shell.length > 0) this.shell = shell;
  }

  /** Returns a word for the daemon, which expands its variables. */
  text(line: number, word: string): string {
    try {
      const text = withoutQuotes(word, this.#escape);
      // The daemon would find the same mistakes, but only after the steps before.
      this.#expand(line, text, (name) => this.lookup(name) ?? " ");
      return text;
    } catch (error) {
      this.#findings.refuse(line, errorText(error));
      return "";
    }
  }

  /** Returns a word with its values, for what has to be known before the build. */
  value(line: number, word: string): string {
    return this.expand(line, this.text(line, word));
  }

  /** Replaces the variables of a text in the form of `expandVariables`. */
  expand(line: number, text: string): string {
    const unknown = new Set<string>();
    try {
      const value = this.#expand(line, text, (name) => {
        const known = this.lookup(name);
        if (known === undefined) unknown.add(name);
        return known;
      });
      for (const name of text === value || /[-+?]/.test(text) ? [] : unknown) {
        this.#findings.note(line, `${name} has no value here and counts as blank`);
      }
      return value;
    } catch (error) {
      this.#findings.refuse(line, errorText(error));
      return "";
    }
  }

  /** Like `expand`, without notes. */
  silently(line: number, text: string): string {
    try {
      return this.#expand(line, text, (name) => this.lookup(name));
    } catch (error) {
      this.#findings.refuse(line, errorText(error));
      return "";
    }
  }

  #expand(line: number, text: string, lookup: VariableLookup): string {
    return expandVariables(text, lookup, (steps) => this.#findings.spend(line, steps));
  }

  /** @throws AppError invalid_request beyond the limits of variables */
  define(kind: "env" | "args", line: number, added: readonly (readonly [string, string])[]): void {
    const all = this[kind];
    for (const [name, value] of added) all.set(name, value);
    this.#findings.spend(line, all.size);
    const problem = variablesProblem(all, added);
    if (problem !== undefined) this.#findings.stop(line, problem);
  }

  lookup(name: string): string | undefined {
    return this.env.get(name) ?? this.args.get(name) ?? DEFAULT_VARIABLES.get(name);
  }
}
