/** Writes the fields of a request as options of a command. */
import type { Command, Option } from "commander";
import { PROBE_DEFAULTS } from "../../domain/core.ts";
import { isGroup, listCandidates } from "../kit/field-flags.ts";
import { isObject, refuse, spellValue } from "./field-values.ts";
import type { Fields } from "./route-commands.ts";

/** Fields that share their name with another field, or with an option that means something else. */
const OPTION_NAMES = new Map<string, readonly string[]>(
  Object.entries({
    "network/replace": ["open", "open-network"],
    "egress/replace": ["clear-http"],
    mounts: ["volume"],
    // `sandbox run` starts a command with a second request.
    main: [],
    // `--wait` follows the job with further requests.
    wait: [],
    // The command's parser would have to be repeated for the parts of these values.
    "guest/hosts": [],
    "guest/tmpfs": [],
    reserved: [],
  }),
);

/** Other users of a host can see arguments, so these values are read from elsewhere. */
const SECRET_OPTIONS = new Map<string, readonly [option: string, ...value: string[]]>([
  ["value", ["file", "-"]],
  ["secret", ["secret-file", "FILE"]],
  ["registry_password", ["registry-password-stdin"]],
]);

/** Switches for which the API treats false like an absent field. */
const OFF_WHEN_ABSENT = new Set([
  ...["force", "if_unused", "volumes", "with_sandboxes", "accept_data_loss", "dry_run", "move"],
  ...["replace", "replace_rules", "failed_only", "memory_only", "discard_memory", "new_id"],
  ...["boot", "idle", "internal", "e2b", "extend_only"],
]);

const findOption = (command: Command, names: readonly string[]): Option | undefined =>
  names.flatMap((name) => command.options.find(({ long }) => long === `--${name}`) ?? [])[0];

/** As a word of its own, a value such as `--token` would be taken for an option of the program. */
const withValue = (flag: string, text: string): string[] =>
  /^-./s.test(text) ? [`${flag}=${text}`] : [flag, text];

function spellSecret(command: Command, field: string, value: unknown): string[] | undefined {
  const [name, ...words] = SECRET_OPTIONS.get(field) ?? [];
  if (name === undefined) return undefined;
  // The commands remove the white space around what they read.
  const isExact = typeof value === "string" && value !== "" && value === value.trim();
  return isExact && findOption(command, [name]) ? [`--${name}`, ...words] : refuse();
}

/** The command sends the defaults of a probe, and has options only for its port and path. */
function spellProbe(command: Command, { port, path, ...rest }: Fields): string[] {
  const defaults: Fields = PROBE_DEFAULTS;
  if (Object.entries(rest).some(([key, value]) => value !== defaults[key])) refuse();
  return spellOptions(command, { probe: port ?? refuse(), probe_path: path });
}

function spellOption(command: Command, path: readonly string[], value: unknown): string[] {
  const field = path.at(-1) ?? "";
  const ownNames = OPTION_NAMES.get(path.join("/"));
  if (isObject(value) && ownNames === undefined) {
    if (isGroup(field)) return spellOptions(command, value, path);
    if (field === "probe") return spellProbe(command, value);
  }
  const secret = spellSecret(command, field, value);
  if (secret !== undefined) return secret;
  const names = ownNames ?? listCandidates(path)[0]?.names ?? [];
  const option = findOption(command, names);
  if (option?.required === true) {
    const flag = option.long ?? "";
    return spellValue(option, field, value).flatMap((text) => withValue(flag, text));
  }
  // A query has its switches as texts.
  if (value === true || value === "true") return [option?.long ?? refuse()];
  if (value !== false && value !== "false") refuse();
  if (OFF_WHEN_ABSENT.has(field)) return [];
  const negations = names.map((name) => `no-${name}`);
  return [findOption(command, negations)?.long ?? refuse()];
}

/** @throws NoSpelling */
export function spellOptions(command: Command, fields: Fields, path: readonly string[] = []) {
  return Object.entries(fields).flatMap(([field, value]): string[] =>
    value === undefined ? [] : spellOption(command, [...path, field], value),
  );
}
