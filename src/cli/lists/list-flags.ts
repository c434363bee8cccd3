/** The options that every list has. Their code is loaded only when a list needs it. */
import { Option, type Command } from "commander";
import { collect } from "../kit/context.ts";
import type { CliIo } from "../../client/api/io.ts";

export interface ListFlags {
  readonly quiet?: boolean;
  readonly filter?: string[];
  readonly format?: string;
  /** False for `--no-trunc`. */
  readonly trunc?: boolean;
  readonly json?: boolean;
}

/** @param keys those that `--filter` takes, for the help */
export const addListFlags = (command: Command, keys: string): Command =>
  command
    .addOption(new Option("-q, --quiet", "print only ids").conflicts(["json", "format"]))
    .option("-f, --filter <key=value>", `only those that match (repeat); keys: ${keys}`, collect)
    .addOption(
      new Option(
        "--format <format>",
        "table, json (one object a line), or a template such as '{{.ID}} {{.status}}'",
      ).conflicts("json"),
    )
    .option("--no-trunc", "show whole ids on a terminal");

/** Scripts that use none of these options get a table whose columns never change. */
export const wantsScriptTable = (io: CliIo, { quiet, format }: ListFlags): boolean =>
  io.isOutputTty !== true && quiet !== true && format === undefined;
