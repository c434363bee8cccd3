/** RUN. */
import { argumentSizeProblem } from "../../domain/core.ts";
import type { ResolveStage } from "./copy.ts";
import { flagValues, parseFlags } from "./flags.ts";
import type { InstructionContext } from "./image-settings.ts";
import { heredocText, type Instruction } from "./instructions.ts";
import { mountSteps } from "./mounts.ts";
import type { PlannedStep } from "./plan.ts";
import { parseExecForm } from "./words.ts";

const FLAGS = {
  mount: true,
  network: true,
  security: "steps run in a virtual machine of their own, where root may do everything",
  device: "the guest has no devices of the host",
} as const;

/** Runs a script that names its own interpreter. */
const RUN_SCRIPT = `
d=/tmp; [ -w "$d" ] || d=$PWD
f=$d/.templatecenter-script
cat > "$f" && chmod 755 "$f" && "$f" < /dev/null
s=$?
rm -f "$f"
exit $s`.trim();

function runProgram(
  instruction: Instruction,
  { scope }: InstructionContext,
): { words: string[]; input?: string } {
  const { rest, heredocs } = instruction;
  const [first] = heredocs;
  if (first === undefined) return { words: parseExecForm(rest) ?? [...scope.shell, rest] };
  if (heredocs.length === 1 && /^<<-?\s*\S+$/.test(rest)) {
    const script = heredocText(first);
    return script.startsWith("#!")
      ? { words: ["/bin/sh", "-c", RUN_SCRIPT], input: script }
      : { words: [...scope.shell, script] };
  }
  // The shell itself reads the documents, and replaces their variables.
  const documents = heredocs.map(({ name, content }) => `${content}${name}\n`).join("");
  return { words: [...scope.shell, `${rest}\n${documents}`] };
}

export function runSteps(
  instruction: Instruction,
  context: InstructionContext,
  resolveStage: ResolveStage,
): { steps: PlannedStep[]; hasCache: boolean } {
  const { line, rest } = instruction;
  const { findings } = context;
  const flags = parseFlags(instruction, FLAGS, findings);
  const network = flags.get("network") ?? "default";
  if (network === "none") {
    findings.refuse(line, "RUN --network=none is not possible: all steps have the same network");
  } else if (!["default", "host"].includes(network)) {
    findings.refuse(line, `RUN --network=${network} is unknown: leave it out`);
  }
  if (rest === "") findings.refuse(line, "RUN needs a command");
  const program = runProgram(instruction, context);
  const problem = program.words.map(argumentSizeProblem).find((problem) => problem !== undefined);
  if (problem !== undefined) findings.refuse(line, `RUN ${problem}: COPY a script and run that`);
  const mounts = mountSteps(instruction, flagValues(instruction, "mount"), context, resolveStage);
  const step: PlannedStep = {
    type: "run",
    at: findings.location(line),
    ...program,
    ...(mounts.secrets && { secrets: mounts.secrets }),
  };
  const steps = [...mounts.before, step, ...mounts.after];
  // Only the state without the mounts may be reused from the build cache.
  const last = steps.length - 1;
  return {
    steps: steps.map((step, at) => (at < last ? { ...step, partial: true } : step)),
    hasCache: mounts.hasCache,
  };
}
