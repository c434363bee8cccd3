/**
 * `RUN --mount`: the mount's content is moved to the target before the step, and away after it. The
 * target's previous content is then restored.
 */
import { STAGING_DIR, withoutVariables, shellWord } from "../../domain/core.ts";
import { posix } from "node:path";
import { type SecretUse, toSecretVariable } from "../../domain/index.ts";
import { mountCopy, type ResolveStage } from "./copy.ts";
import type { InstructionContext } from "./image-settings.ts";
import type { Instruction } from "./instructions.ts";
import type { PlannedStep } from "./plan.ts";

const SSH_ADVICE =
  "templates are copied to other hosts; do that part outside of the build and COPY its result";

interface Mount {
  readonly type: "bind" | "cache" | "tmpfs" | "secret";
  /** Blank for a secret that is only a variable. */
  readonly target: string;
  readonly options: ReadonlyMap<string, string>;
}

const ALIASES: Readonly<Record<string, string>> = {
  dst: "target",
  destination: "target",
  src: "source",
  ro: "readonly",
  rw: "readwrite",
};
const COMMON = ["type", "target", "readonly", "readwrite"];
const OPTIONS: Readonly<Record<Mount["type"], readonly string[]>> = {
  bind: [...COMMON, "source", "from"],
  cache: [...COMMON, "id", "sharing", "source", "from", "mode", "uid", "gid"],
  tmpfs: [...COMMON, "size"],
  secret: [...COMMON, "id", "env", "required", "mode", "uid", "gid"],
};

/** Reads `type=cache,target=/x`; quotes may surround an option that has a comma. */
function readMount(
  instruction: Instruction,
  given: string,
  { scope, findings, secretChoice }: InstructionContext,
): Mount | undefined {
  const { line } = instruction;
  const refuse = (text: string) => findings.refuse(line, `RUN --mount=${given} ${text}`);
  const parts = scope.value(line, given.replaceAll(/"([^"]*)"/g, "$1")).split(",");
  const options = new Map(
    parts.map((part): [string, string] => {
      const [name = "", ...value] = part.split("=");
      const lower = name.trim().toLowerCase();
      return [ALIASES[lower] ?? lower, value.length === 0 ? "true" : value.join("=")];
    }),
  );
  const type = options.get("type") ?? "bind";
  if (type === "ssh") {
    refuse(`is not possible: ${SSH_ADVICE}`);
    return undefined;
  }
  if (type !== "bind" && type !== "cache" && type !== "tmpfs" && type !== "secret") {
    refuse("has an unknown type: bind, cache, tmpfs and secret are possible");
    return undefined;
  }
  const unknown = [...options.keys()].find((name) => !OPTIONS[type].includes(name));
  if (unknown !== undefined) refuse(`has the unknown option ${unknown}`);
  if (type === "cache" && (options.has("from") || options.has("source"))) {
    refuse("begins with files of a stage, which is not possible: copy them in a step before");
  }
  if (type === "secret") {
    const id = options.get("id") ?? posix.basename(options.get("target") ?? "");
    if (id === "") refuse("needs the name of a secret, such as id=NPM_TOKEN");
    if (id !== "" && secretChoice?.allows(id) === false) {
      // As with docker, the step runs without the mount unless it is required.
      const advice = secretChoice.advise(id);
      if (/^(0|f|false)$/i.test(options.get("required") ?? "false"))
        findings.note(line, `RUN gets no secret ${id}: ${advice}`);
      else findings.refuse(line, `RUN requires the secret ${id}: ${advice}`);
      return undefined;
    }
    options.set("id", id);
    if (options.has("env") && !options.has("target")) return { type, target: "", options };
    if (!options.has("target")) options.set("target", `/run/secrets/${id}`);
  }
  const target = options.get("target") ?? "";
  if (target === "") refuse("needs a target, such as target=/root/.cache");
  if (posix.normalize(target) === "/") refuse("would cover everything");
  return { type, target: posix.normalize(target).replace(/\/$/, ""), options };
}

const FUNCTIONS = `
set -e
W=$PWD
H=${STAGING_DIR}
cd /
mkdir -p "$H"
place() { case $1 in /*) t=$1 ;; .) t=$W ;; *) t=\${W%/}/$1 ;; esac; }
mounted() { grep -qs " $t " /proc/mounts; }
`;
/**
 * Arguments: number, target. The mount's content is in `$H/m<number>`. `$H/p<number>` names the
 * nearest folder above the target that existed.
 */
const PUT = `
put() {
  place "$2"
  if mounted; then return; fi
  p=$(dirname "$t")
  while [ ! -d "$p" ]; do p=$(dirname "$p"); done
  echo "$p" > "$H/p$1"
  mkdir -p "$(dirname "$t")"
  if [ -e "$t" ] || [ -L "$t" ]; then mv "$t" "$H/s$1"; fi
  mv "$H/m$1" "$t"
}
`;
/**
 * Arguments: number, target, and the name under which a cache is kept. The step may have removed
 * the target, which a real mount prevents. Empty folders that `put` has made are removed.
 */
const TAKE = `
take() {
  place "$2"
  if mounted; then rm -rf "$H/m$1"; return; fi
  if [ -n "$3" ] && [ -d "$t" ] && [ ! -L "$t" ]; then mv "$t" "$H/$3"; else rm -rf "$t"; fi
  d=$(dirname "$t")
  if [ -e "$H/s$1" ] || [ -L "$H/s$1" ]; then mkdir -p "$d"; mv "$H/s$1" "$t"; fi
  read -r p < "$H/p$1"
  rm "$H/p$1"
  while [ "$d" != "$p" ] && rmdir "$d" 2>/dev/null; do d=$(dirname "$d"); done
}
`;

const keptAs = ({ type, target, options }: Mount): string =>
  type === "cache" ? `c-${encodeURIComponent(options.get("id") ?? target)}` : "";

const toSecretUse = ({ options }: Mount): SecretUse => {
  const name = options.get("id") ?? "";
  return { name, variable: options.get("env") ?? `SECRET_${toSecretVariable({ name })}` };
};

function putLines(mount: Mount, number: number): string {
  const { type, target, options } = mount;
  const put = `put ${number} ${shellWord(target)}\n`;
  if (type === "bind") return put;
  const made = `"$H/m${number}"`;
  const mode = options.get("mode") ?? { tmpfs: "1777", cache: "0755", secret: "0400" }[type];
  const owner = `${options.get("uid") ?? "0"}:${options.get("gid") ?? "0"}`;
  const make =
    type === "secret" ? `printf %s "$${toSecretVariable(toSecretUse(mount))}" >` : "mkdir";
  const create = `${make} ${made}; chown ${shellWord(owner)} ${made}; chmod ${shellWord(mode)} ${made}`;
  if (type !== "cache") return `${create}\n${put}`;
  const kept = `"$H"/${shellWord(keptAs(mount))}`;
  return `if [ -d ${kept} ]; then mv ${kept} ${made}; else ${create}; fi\n${put}`;
}

const asRoot = (at: string, script: string, secrets?: SecretUse[]): PlannedStep => ({
  ...(secrets && { secrets }),
  type: "run",
  at,
  user: "0",
  words: ["/bin/sh", "-c", script.trim()],
});

export interface MountSteps {
  readonly before: readonly PlannedStep[];
  readonly after: readonly PlannedStep[];
  readonly hasCache: boolean;
  readonly secrets?: SecretUse[];
}

export function mountSteps(
  instruction: Instruction,
  given: readonly string[],
  context: InstructionContext,
  resolveStage: ResolveStage,
): MountSteps {
  const { line } = instruction;
  const at = context.findings.location(line);
  const all = given.flatMap((text) => readMount(instruction, text, context) ?? []);
  const uses = all.filter(({ type }) => type === "secret").map(toSecretUse);
  const secrets = uses.length === 0 ? undefined : uses;
  const mounts = all.filter(({ target }) => target !== "");
  if (mounts.length === 0) return { before: [], after: [], hasCache: false, secrets };
  const copies = mounts.flatMap(({ type, options }, number): PlannedStep[] => {
    if (type !== "bind") return [];
    const source = options.get("source") ?? ".";
    const to = `${STAGING_DIR}/m${number}`;
    const from = options.get("from");
    if (from === undefined) return [mountCopy(instruction, context, { source, to })];
    const stage = resolveStage(line, from);
    if (stage === undefined) return [];
    const path = posix.join("/", source);
    return [
      { type: "copy", at, stage, sources: [path], to: withoutVariables(to), keep_owner: true },
    ];
  });
  const takes = mounts
    .map(
      (mount, number) => `take ${number} ${shellWord(mount.target)} ${shellWord(keptAs(mount))}\n`,
    )
    .toReversed();
  const end = 'rmdir "$H" 2>/dev/null || :';
  return {
    before: [...copies, asRoot(at, `${FUNCTIONS}${PUT}${mounts.map(putLines).join("")}`, secrets)],
    secrets,
    after: [asRoot(at, `${FUNCTIONS}${TAKE}${takes.join("")}${end}`)],
    hasCache: mounts.some(({ type }) => type === "cache"),
  };
}

/** Removes what cache mounts have left, so that templates are not larger for it. */
export const removeCaches = (at: string): PlannedStep => asRoot(at, `rm -rf ${STAGING_DIR}`);
