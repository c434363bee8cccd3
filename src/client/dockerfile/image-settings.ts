/** Instructions that change the image's settings and no files. */
import {
  expandVariables,
  MAX_PROBE_TIMEOUT_MS,
  PROBE_DEFAULTS,
  durationProblem,
  parseDurationMs,
  LIMITS,
  excerpt,
} from "../../domain/core.ts";
import type { Instruction } from "./instructions.ts";
import { readPairs, parseExecForm, splitWords, type Escape } from "./words.ts";
import type { Findings } from "./findings.ts";
import type { BuildPlan } from "./plan.ts";
import type { Scope } from "./scope.ts";

/** Limits the stored secrets that a Dockerfile gets. */
export interface SecretChoice {
  readonly allows: (name: string) => boolean;
  /** Says how to allow a secret. */
  readonly advise: (name: string) => string;
}

export interface InstructionContext {
  readonly scope: Scope;
  readonly findings: Findings;
  readonly escape: Escape;
  readonly secretChoice?: SecretChoice | undefined;
}

/** Returns the argv of a command in exec or shell form. */
export function parseCommand(
  { name, line, rest }: Instruction,
  { scope, findings }: InstructionContext,
): string[] {
  const words = parseExecForm(rest);
  if (words !== undefined) return words;
  if (/^\[.*\]$/s.test(rest)) {
    findings.note(line, `${name} ${rest} is not JSON, so a shell gets it; use double quotes`);
  }
  return rest === "" ? [] : [...scope.shell, rest];
}

export function setCommand(instruction: Instruction, context: InstructionContext): void {
  const { image } = context.scope;
  const words = parseCommand(instruction, context);
  if (instruction.name === "CMD") {
    image.cmd = words;
    context.scope.hasOwnCmd = true;
    return;
  }
  image.entrypoint = words;
  // An inherited CMD holds arguments for the inherited entrypoint, so drop it.
  if (!context.scope.hasOwnCmd) image.cmd = [];
}

const HIGHEST_PORT = 65_535;

export function expose(
  { line, rest }: Instruction,
  { scope, findings, escape }: InstructionContext,
): void {
  // Unlike in other instructions, the value of a variable may be a list.
  const texts = splitWords(rest, escape).flatMap((word) => scope.value(line, word).split(/\s+/));
  for (const text of texts) {
    if (text === "") continue;
    const [, first = "", last = first, protocol = "tcp"] =
      /^(\d+)(?:-(\d+))?(?:\/(\w+))?$/.exec(text) ?? [];
    const [from, to] = [Number(first), Number(last)];
    const isPort = first !== "" && from >= 1 && from <= to && to <= HIGHEST_PORT;
    if (!isPort) {
      findings.refuse(line, `EXPOSE ${text} is no port such as 8080, 8080/tcp or 8000-8010`);
    } else if (protocol.toLowerCase() === "udp") {
      findings.noteForTemplate(
        line,
        `EXPOSE ${text} has no effect: publish it with run -p ${text}`,
      );
      const ports = new Set(scope.image.extras.exposed_udp_ports);
      findings.spend(line, ports.size + to - from);
      for (let port = from; port <= to; port++) ports.add(port);
      scope.image.extras.exposed_udp_ports = [...ports];
    } else if (protocol.toLowerCase() !== "tcp") {
      findings.note(line, `EXPOSE ${text} has no effect: ports of sandboxes are TCP or UDP`);
    } else {
      findings.spend(line, to - from);
      for (let port = from; port <= to; port++) scope.image.ports.add(port);
    }
  }
}

export function setLabel(
  line: number,
  name: string,
  value: string,
  { scope, findings }: InstructionContext,
): void {
  const { labels } = scope.image;
  const refuse = (subject: string, { length }: string, max: number) =>
    findings.refuse(line, `${subject} has ${length} characters, and the limit is ${max}`);
  if (name.length > LIMITS.labelNameCharacters)
    refuse(`the name of the label ${excerpt(name)}`, name, LIMITS.labelNameCharacters);
  else if (value.length > LIMITS.labelValueCharacters)
    refuse(`the label ${name}`, value, LIMITS.labelValueCharacters);
  else if (labels.set(name, value).size > LIMITS.labels)
    findings.stop(line, `the label ${name} is beyond the limit of ${LIMITS.labels} labels`);
}

export function label({ line, rest }: Instruction, context: InstructionContext): void {
  const { scope, findings, escape } = context;
  try {
    for (const [name, value] of readPairs(rest, escape)) {
      setLabel(line, scope.value(line, name), scope.value(line, value), context);
    }
  } catch (error) {
    findings.refuse(line, `LABEL ${(error as Error).message}`);
  }
}

const LOCAL_URL =
  /\bhttp:\/\/(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1?\])(?::(\d+))?(?![\w.:$-])(\/[^\s"'|;&)]*)?/;
const HTTP_PORT = 80;

export function healthCheck(
  { line, flags, rest }: Instruction,
  { scope, findings }: InstructionContext,
): void {
  scope.image.healthCheck = undefined;
  scope.image.extras.health_check = null;
  if (/^none$/i.test(rest)) return;
  const command = /^cmd\s+([^]*)$/i.exec(rest)?.[1];
  const period = flags.find(({ name }) => name === "start-period");
  const startMs = period === undefined ? 0 : parseDurationMs(period.value ?? "");
  if (command === undefined) findings.refuse(line, "HEALTHCHECK needs CMD and a command, or NONE");
  else if (startMs === undefined) {
    const problem = durationProblem(period?.value ?? "", "needs a time, such as 90s");
    findings.refuse(line, `--start-period ${problem}`);
  } else {
    const text = (parseExecForm(command) ?? [command]).join(" ");
    scope.image.healthCheck = { line, command: text, startMs };
    const read = (flag: string) => flags.find(({ name }) => name === flag)?.value ?? "";
    const readMs = (flag: string) => Math.ceil(parseDurationMs(read(flag)) ?? 0) || undefined;
    scope.image.extras.health_check = {
      command: parseExecForm(command) ?? [...scope.shell, command],
      interval_ms: readMs("interval"),
      timeout_ms: readMs("timeout"),
      start_period_ms: readMs("start-period"),
      start_interval_ms: readMs("start-interval"),
      retries: Number(read("retries")) || undefined,
    };
  }
}

/** As with docker, failures within the start period do not count. */
function probeLimits(startMs: number): { timeout_ms?: number; failure_threshold?: number } {
  if (startMs === 0) return {};
  const timeoutMs = Math.min(startMs + PROBE_DEFAULTS.timeout_ms, MAX_PROBE_TIMEOUT_MS);
  return {
    timeout_ms: timeoutMs,
    failure_threshold: Math.ceil(timeoutMs / PROBE_DEFAULTS.period_ms),
  };
}

/** Uses an HTTP check as the readiness probe. Other checks have no effect on sandboxes. */
export function findProbe(scope: Scope, findings: Findings): Pick<BuildPlan, "probe" | "probeAt"> {
  if (scope.image.healthCheck === undefined) return {};
  const { line, command, startMs } = scope.image.healthCheck;
  const url = /\b(curl|wget)\b/.test(command) ? LOCAL_URL.exec(expandCheck(command, scope)) : null;
  if (url === null) {
    findings.note(line, "HEALTHCHECK has no effect: only one by HTTP can be the readiness probe");
    return {};
  }
  const port = Number(url[1] ?? HTTP_PORT);
  // Without `--fail`, curl accepts any response.
  const isStrict = /\bwget\b|\s-[a-zA-Z]*f|--fail/.test(command);
  const probe = isStrict ? { port, path: url[2] ?? "/" } : { port };
  return { probe: { ...probe, ...probeLimits(startMs) }, probeAt: findings.location(line) };
}

/** A shell runs the command, and has expansions that a Dockerfile lacks. */
function expandCheck(command: string, scope: Scope): string {
  try {
    return expandVariables(command, (name) => scope.lookup(name));
  } catch {
    return command;
  }
}
