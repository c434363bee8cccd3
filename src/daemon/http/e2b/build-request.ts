/** Translates the steps of E2B's template builder. */
import { createHash } from "node:crypto";
import { z } from "zod";
import {
  LIMITS,
  absolutePath,
  isPattern,
  type BuildStep,
  type BuildTemplateRequest,
  shellWord,
} from "../../../domain/index.ts";
import { notOffered, rejectUnknownFields } from "./body.ts";

const DEFAULT_USER = "user";
const text = z.string().max(LIMITS.argumentBytes);

const stepSchema = z.looseObject({
  type: z.string(),
  args: z.array(text).nullish(),
  filesHash: z.string().nullish(),
  force: z.boolean().nullish(),
  // The SDKs also send these options of their own upload.
  forceUpload: z.boolean().nullish(),
  resolveSymlinks: z.boolean().nullish(),
  gzip: z.boolean().nullish(),
});

export const startBuildSchema = z.object({
  fromImage: z.string().max(1_024).optional(),
  fromTemplate: z.string().max(256).optional(),
  fromImageRegistry: z
    .looseObject({
      type: z.string(),
      username: z.string().nullish(),
      password: z.string().nullish(),
    })
    .optional(),
  steps: z.array(stepSchema).max(1_000).optional(),
  startCmd: text.optional(),
  readyCmd: text.optional(),
  force: z.boolean().optional(),
});
type StartBuild = z.infer<typeof startBuildSchema>;
type Step = z.infer<typeof stepSchema>;

/**
 * The name of an upload whose client computes a hash of its own. It never is the hash of other
 * bytes.
 */
export const toUploadName = (filesHash: string): string =>
  createHash("sha256").update(`e2b files ${filesHash}`).digest("hex");

/** User and folder of commands, as far as it is known before the build. */
interface RunAs {
  readonly user: string;
  /** Undefined for the home of whoever runs the command. */
  readonly folder: string | undefined;
}

const homeFolder = (user: string): string =>
  user === "root" || user === "" ? "/root" : `/home/${user}`;

const pathIn = ({ user, folder = homeFolder(user) }: RunAs, path: string): string =>
  absolutePath(
    folder,
    path === "~" || path.startsWith("~/") ? homeFolder(user) + path.slice(1) : path,
  );

const LOGIN =
  'if [ -x /bin/bash ]; then exec /bin/bash -l -c "$0"; fi; ' +
  '[ ! -r /etc/profile ] || . /etc/profile; eval "$0"';

const scriptIn = ({ folder }: RunAs): string => (folder === undefined ? `cd; ${LOGIN}` : LOGIN);

/** Commands get a login shell: bash, or that of small images. */
const toArgv = (command: string, runAs: RunAs): string[] => [
  ...["/bin/sh", "-c", scriptIn(runAs), command],
];

/** Shows a step's line of the log with the command as the client gave it. */
export const withoutLoginShell = (line: string): string =>
  line.replace(`/bin/sh -c cd; ${LOGIN} `, "").replace(`/bin/sh -c ${LOGIN} `, "");

const toShellText = (command: string, runAs: RunAs): string =>
  `exec /bin/sh -c ${shellWord(scriptIn(runAs))} ${shellWord(command)}`;

const hex = (port: string): string => Number(port).toString(16).toUpperCase().padStart(4, "0");

/** Small images lack the programs with which clients check readiness. */
function readyWith(command: string): string {
  const port = /^\[ -n "\$\(ss -Htuln sport = :(\d{1,5})\)" \]$/.exec(command)?.[1];
  if (port !== undefined) {
    const scanSockets = (file: string) =>
      `while read -r _ local _ state _; do case "$local $state" in *:${hex(port)}\\ 0A) exit 0;; ` +
      `esac; done < /proc/net/${file}`;
    const own = `${scanSockets("tcp")}; [ ! -r /proc/net/tcp6 ] || ${scanSockets("tcp6")}; exit 1`;
    return `if command -v ss > /dev/null; then ${command}; else ${own}; fi`;
  }
  const url = /^curl -s -o \/dev\/null -w "%\{http_code\}" (.+) \| grep -q "200"$/.exec(
    command,
  )?.[1];
  if (url === undefined) return command;
  return `if command -v curl > /dev/null; then ${command}; else wget -q -O /dev/null ${url}; fi`;
}

/** The part of a path before its first wildcard, as a folder. */
function wildcardBase(source: string): string {
  const parts = source.split("/");
  const at = parts.findIndex(isPattern);
  return (at < 0 ? source : parts.slice(0, at).join("/")) || ".";
}

function toPairs(args: readonly string[]): [string, string][] {
  return args.flatMap((name, at): [string, string][] =>
    at % 2 === 0 ? [[name, args[at + 1] ?? ""]] : [],
  );
}

/** @throws AppError invalid_request for an unsupported step */
function toBuildStep({ type, args, filesHash }: Step, runAs: RunAs): [BuildStep, RunAs] {
  const [first = "", second = "", owner = "", mode = ""] = args ?? [];
  switch (type.toUpperCase()) {
    case "RUN": {
      const user = second === "" ? {} : { user: second };
      return [{ type: "run", words: toArgv(first, runAs), ...user }, runAs];
    }
    case "ENV":
      return [{ type: "env", values: toPairs(args ?? []) }, runAs];
    case "WORKDIR": {
      const folder = pathIn(runAs, first);
      return [
        { type: "workdir", path: folder },
        { ...runAs, folder },
      ];
    }
    case "USER":
      return [
        { type: "user", name: first, create: true },
        { ...runAs, user: first },
      ];
    case "COPY": {
      const slash = second.endsWith("/") ? "/" : "";
      const copy = {
        type: "copy" as const,
        upload: toUploadName(filesHash ?? ""),
        sources: [wildcardBase(first)],
        to: `${pathIn(runAs, second)}${slash}`,
        ...(owner === "" ? {} : { owner }),
        ...(mode === "" ? {} : { mode }),
      };
      return [copy, runAs];
    }
    default:
      throw notOffered("steps", `has a step of the unknown type ${JSON.stringify(type)}`);
  }
}

function toCredentials({ fromImageRegistry: registry }: StartBuild): Partial<BuildTemplateRequest> {
  if (registry === undefined) return {};
  if (registry.type !== "registry") {
    const why = "must be of the type registry: log in, and give user and password";
    throw notOffered("fromImageRegistry", why);
  }
  const { username, password } = registry;
  return { registry_username: username ?? "", registry_password: password ?? "" };
}

/**
 * @param inherited user and folder of the template that it begins with
 * @throws AppError invalid_request
 */
export function toBuildRequest(body: StartBuild, inherited?: RunAs): BuildTemplateRequest {
  const { fromImage, fromTemplate, steps = [], startCmd, readyCmd, force } = body;
  if ((fromImage === undefined) === (fromTemplate === undefined)) {
    throw notOffered("fromImage", "or fromTemplate is required, and not both");
  }
  let runAs: RunAs = inherited ?? { user: DEFAULT_USER, folder: undefined };
  const done: BuildStep[] = [];
  if (inherited === undefined) {
    done.push({ type: "user", name: DEFAULT_USER, create: true, at: "base" });
    done.push({ type: "workdir", path: "/", at: "base" });
  }
  for (const [index, step] of steps.entries()) {
    rejectUnknownFields(step, Object.keys(stepSchema.shape), `steps/${index}/`);
    const [translated, next] = toBuildStep(step, runAs);
    const forced = step.force === true ? { force: true } : {};
    done.push({ ...translated, ...forced, at: `step ${index + 1}` });
    runAs = next;
  }
  const command = startCmd === undefined || startCmd === "" ? undefined : startCmd;
  // Without a ready command, a server gets a fixed time to start.
  const ready = readyCmd || (command === undefined ? undefined : "sleep 20");
  const start = {
    ...(command === undefined ? {} : { command: toShellText(command, runAs) }),
    ...(ready === undefined ? {} : { ready: toShellText(readyWith(ready), runAs) }),
  };
  const isInherited = inherited !== undefined && Object.keys(start).length === 0;
  const base = fromImage === undefined ? { template: fromTemplate } : { image: fromImage };
  return {
    stages: [{ ...base, at: "base", steps: done }],
    ...(isInherited ? {} : { start }),
    ...(force === true ? { force } : {}),
    ...toCredentials(body),
  };
}
