/**
 * `doctor`: checks through the daemon whether this host and its cluster are healthy, and says how
 * to fix what is not.
 */
import { InvalidArgumentError, Option, type Command } from "commander";
import { AppError, daemonFailure, isAppError } from "../../domain/core.ts";
import type { Finding } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { seconds } from "../kit/quantities.ts";
import { json, table } from "../kit/table.ts";
import type { SandboxFlags } from "./doctor-sandboxes.ts";
import type { Output } from "../../client/api/plain-text.ts";

function parseUrl(text: string): string {
  if (/^https?:\/\//i.test(text) && URL.canParse(text)) return new URL(text).origin;
  throw new InvalidArgumentError("It must be a URL such as https://registry.example.com");
}

const SANDBOX_GROUP = "Options of --sandboxes:";
const MAX_COUNT = 1_000;

interface DoctorFlags extends SandboxFlags {
  readonly url?: string;
  readonly sandboxes?: boolean;
}

function parseCount(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= MAX_COUNT) return Number(text);
  throw new InvalidArgumentError(`must be a whole number from 1 to ${MAX_COUNT}.`);
}

function parseTimeout(text: string): number {
  if (seconds(text) > 0) return seconds(text);
  throw new InvalidArgumentError("must be more than 0 seconds.");
}

export function registerDoctor(program: Command, context: CliContext): void {
  withJson(program.command("doctor"))
    .description("check this host and its cluster; exit code 1 if a check fails")
    .option(
      "--url <url>",
      "also check that the node reaches this server, through its proxy",
      parseUrl,
    )
    .option("--sandboxes", "also try and measure real sandboxes on this host, within two minutes")
    .optionsGroup(SANDBOX_GROUP)
    .addOption(
      new Option(
        "--accelerator <mode>",
        "with kvm, fail instead of emulating (default: as configured)",
      ).choices(["auto", "kvm", "emulation"]),
    )
    .option("--config <file>", "the daemon's configuration file, if it is not the default one")
    .option("--burst <count>", "sandboxes that start at the same time", parseCount, 20)
    .option("--runs <count>", "repetitions of each measurement", parseCount, 3)
    .option(
      "--timeout <duration>",
      "time limit of each check, in seconds or as 5m",
      parseTimeout,
      120,
    )
    .action((flags: DoctorFlags, command: Command) => runDoctor(context, command, flags));
}

/** @throws AppError invalid_request for an option that would have no effect */
function refuseSandboxOptions(command: Command): void {
  const given = command.options.find(
    (option) =>
      option.helpGroupHeading === SANDBOX_GROUP &&
      command.getOptionValueSource(option.attributeName()) === "cli",
  );
  if (given !== undefined) throw new AppError("invalid_request", `${given.long} needs --sandboxes`);
}

async function runDoctor(context: CliContext, command: Command, flags: DoctorFlags): Promise<void> {
  const { io } = context;
  const host = flags.sandboxes === true ? await import("./doctor-sandboxes.ts") : undefined;
  if (host === undefined) refuseSandboxOptions(command);
  const config = await host?.readHostConfig(io, command);
  const needsDaemon = host === undefined || flags.url !== undefined;
  const items = await collectFindings(context, command, flags.url, needsDaemon);
  if (flags.json !== true) io.out(findingsText(items));
  const sandboxes = config && (await host?.checkSandboxes(io, config, flags));
  if (flags.json === true) io.out(json({ items, sandboxes }));
  const all = [...items, ...(sandboxes?.items ?? [])];
  const failed = all.filter(({ result }) => result === "fail").length;
  if (failed > 0) throw new AppError("internal", `${failed} of ${all.length} checks failed`);
}

/** Gets the findings from the daemon. A daemon that does not respond is a finding. */
export async function collectFindings(
  context: CliContext,
  command: Command,
  url?: string,
  needsDaemon = true,
): Promise<Finding[]> {
  // The executable has already refused a Node.js that is too old.
  const findings: Finding[] = [{ check: "Node.js", detail: process.versions.node, result: "ok" }];
  try {
    await context.withClient(command, async (client) => {
      const { items } = await client.call("GET /v1/doctor", { query: { url } });
      findings.push(...items);
    });
  } catch (error) {
    if (!isAppError(error)) throw error;
    // A host is often checked before its daemon's first start.
    findings.push({ ...daemonFailure(error), ...(!needsDaemon && { result: "warn" }) });
  }
  return findings;
}

/** A table of the results, followed by how to fix each problem. */
export function findingsText(findings: readonly Finding[]): Output {
  const rows = findings.map(({ check, result, detail }) => [result, check, detail]);
  const [head = "", ...texts] = table(["", "CHECK", ""], rows);
  const indent = " ".repeat(head.indexOf("CHECK"));
  const fixes = findings.map(({ fix }) => (fix === undefined ? [] : [`${indent}fix: ${fix}\n`]));
  return [head, texts.map((text, row) => [text, fixes[row] ?? []])];
}
