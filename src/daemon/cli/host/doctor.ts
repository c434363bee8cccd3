/**
 * `doctor`: checks through the daemon whether this host and its cluster are healthy, and says how
 * to fix what is not.
 */
import { InvalidArgumentError, type Command } from "commander";
import { AppError, daemonFailure, isAppError } from "../../../domain/core.ts";
import type { Finding } from "../../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, table } from "../kit/table.ts";

const OLDEST_NODE = [20, 19] as const;

function parseUrl(text: string): string {
  if (/^https?:\/\//i.test(text) && URL.canParse(text)) return new URL(text).origin;
  throw new InvalidArgumentError("It must be a URL such as https://registry.example.com");
}

export function registerDoctor(program: Command, context: CliContext): void {
  const { io } = context;
  withJson(program.command("doctor"))
    .description("check this host and its cluster; exit code 1 if a check fails")
    .option(
      "--url <url>",
      "also check that the node reaches this server, through its proxy",
      parseUrl,
    )
    .action(async (flags: { json?: boolean; url?: string }, command: Command) => {
      const findings = await collectFindings(context, command, flags.url);
      io.out(flags.json === true ? json({ items: findings }) : findingsText(findings));
      const failed = findings.filter(({ result }) => result === "fail").length;
      if (failed > 0)
        throw new AppError("internal", `${failed} of ${findings.length} checks failed`);
    });
}

/** Gets the findings from the daemon. A daemon that does not respond is a finding. */
export async function collectFindings(
  context: CliContext,
  command: Command,
  url?: string,
): Promise<Finding[]> {
  const findings = [runtimeFinding()];
  try {
    await context.withClient(command, async (client) => {
      const { items } = await client.call("GET /v1/doctor", { query: { url } });
      findings.push(...items);
      if (url === undefined || items.some(({ check }) => check === "proxy")) return;
      const detail = `${url} was not tried: the daemon is of an earlier release`;
      findings.push({ check: "proxy", result: "fail", detail, fix: "upgrade the daemon" });
    });
  } catch (error) {
    if (!isAppError(error)) throw error;
    findings.push(daemonFailure(error));
  }
  return findings;
}

/** A table of the results, followed by how to fix each problem. */
export function findingsText(findings: readonly Finding[]): string {
  const rows = findings.map(({ check, result, detail }) => [result, check, detail]);
  const [head = "", ...texts] = table(["", "CHECK", ""], rows).trimEnd().split("\n");
  const indent = " ".repeat(head.indexOf("CHECK"));
  const fixes = findings.map(({ fix }) => (fix === undefined ? [] : [`${indent}fix: ${fix}`]));
  return `${[head, ...texts.flatMap((text, row) => [text, ...(fixes[row] ?? [])])].join("\n")}\n`;
}

function runtimeFinding(): Finding {
  const [major = 0, minor = 0] = process.versions.node.split(".").map(Number);
  const [least, leastMinor] = OLDEST_NODE;
  const isFit = major > least || (major === least && minor >= leastMinor);
  return {
    check: "Node.js",
    result: isFit ? "ok" : "fail",
    detail: `${process.versions.node}; ${least}.${leastMinor} or newer is required`,
  };
}
