/** The variables and settings of one stage, as far as its Dockerfile gives them. */
import { errorText, expandVariables } from "../../../domain/core.ts";
import type { Findings } from "./plan.ts";
import { withoutQuotes, type Escape } from "./words.ts";

/** Settings of the image, which a stage inherits from its base stage. */
export interface ImageSettings {
  entrypoint?: string[];
  cmd?: string[];
  readonly ports: Set<number>;
  readonly labels: Map<string, string>;
  probe?: { port: number; path?: string } | undefined;
  /** Location of the instruction that gives the probe. */
  probeAt?: string;
}

export class Scope {
  readonly env: Map<string, string>;
  readonly args = new Map<string, string>();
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
    this.shell = parent?.shell ?? ["/bin/sh", "-c"];
    this.image = {
      ...parent?.image,
      ports: new Set(parent?.image.ports),
      labels: new Map(parent?.image.labels),
    };
  }

  /** Returns a word for the daemon, which knows the variables of the image as well. */
  text(line: number, word: string): string {
    try {
      const text = withoutQuotes(word, this.#escape);
      // The daemon would find the same mistakes, but only after the steps before.
      expandVariables(text, (name) => this.lookup(name) ?? " ");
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
      const value = expandVariables(text, (name) => {
        const known = this.lookup(name);
        if (known === undefined) unknown.add(name);
        return known;
      });
      for (const name of text === value ? [] : unknown) {
        if (/[-+?]/.test(text)) continue;
        const advice = "if the base image sets it, repeat it with ENV";
        this.#findings.note(line, `${name} has no value here and counts as blank; ${advice}`);
      }
      return value;
    } catch (error) {
      this.#findings.refuse(line, errorText(error));
      return "";
    }
  }

  /** Like `expand`, without notes: the daemon finds the values that are not known here. */
  silently(text: string): string {
    return expandVariables(text, (name) => this.lookup(name));
  }

  lookup(name: string): string | undefined {
    return this.env.get(name) ?? this.args.get(name);
  }
}
