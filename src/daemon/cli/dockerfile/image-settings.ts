/** Instructions that change the image's settings and no files. */
import type { Instruction } from "./instructions.ts";
import { readPairs } from "./pairs.ts";
import type { Findings } from "./plan.ts";
import type { ImageSettings, Scope } from "./scope.ts";
import { parseExecForm, splitWords, type Escape } from "./words.ts";

export interface InstructionContext {
  readonly scope: Scope;
  readonly findings: Findings;
  readonly escape: Escape;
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
  for (const word of splitWords(rest, escape)) {
    const text = scope.value(line, word);
    if (text === "") continue;
    const [, first = "", last = first, protocol = "tcp"] =
      /^(\d+)(?:-(\d+))?(?:\/(\w+))?$/.exec(text) ?? [];
    const [from, to] = [Number(first), Number(last)];
    const isPort = first !== "" && from >= 1 && from <= to && to <= HIGHEST_PORT;
    if (!isPort) {
      findings.refuse(line, `EXPOSE ${text} is no port such as 8080, 8080/tcp or 8000-8010`);
    } else if (protocol.toLowerCase() !== "tcp") {
      findings.note(line, `EXPOSE ${text} has no effect: ports of sandboxes are TCP`);
    } else {
      for (let port = from; port <= to; port++) scope.image.ports.add(port);
    }
  }
}

export function label(
  instruction: Instruction,
  { scope, findings, escape }: InstructionContext,
): void {
  const { line, rest } = instruction;
  try {
    for (const [name, value] of readPairs(rest, escape)) {
      scope.image.labels.set(scope.value(line, name), scope.value(line, value));
    }
  } catch (error) {
    findings.refuse(line, `LABEL ${(error as Error).message}`);
  }
}

const LOCAL_URL =
  /\bhttp:\/\/(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1?\])(?::(\d+))?(\/[^\s"'|;&)]*)?/;
const HTTP_PORT = 80;

/** Uses an HTTP check as the readiness probe. Other checks have no effect on sandboxes. */
export function healthCheck(
  instruction: Instruction,
  { scope, findings }: InstructionContext,
): void {
  const { line, rest } = instruction;
  scope.image.probe = undefined;
  if (/^none$/i.test(rest)) return;
  const command = /^cmd\s+([^]*)$/i.exec(rest)?.[1];
  if (command === undefined) {
    findings.refuse(line, "HEALTHCHECK needs CMD and a command, or NONE");
    return;
  }
  const text = (parseExecForm(command) ?? [command]).join(" ");
  const url = LOCAL_URL.exec(text.includes("$") ? scope.expand(line, text) : text);
  if (url === null || !/\b(curl|wget)\b/.test(text)) {
    findings.note(line, "HEALTHCHECK has no effect: only one by HTTP can be the readiness probe");
    return;
  }
  scope.image.probe = readProbe(url, text);
  scope.image.probeAt = findings.location(line);
}

function readProbe(url: RegExpExecArray, text: string): NonNullable<ImageSettings["probe"]> {
  const port = Number(url[1] ?? HTTP_PORT);
  // Without `--fail`, curl accepts any response.
  const isStrict = /\bwget\b|\s-[a-zA-Z]*f|--fail/.test(text);
  return isStrict ? { port, path: url[2] ?? "/" } : { port };
}
