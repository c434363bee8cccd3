/** Words the API's errors about fields with the flags that the user has typed. */
import type { Command } from "commander";
import type { AppError } from "../../../domain/core.ts";

/** Fields whose flags have another name. */
const FLAGS: Readonly<Record<string, readonly string[]>> = {
  alias: ["name"],
  display_name: ["name"],
  distribution_scope: ["node"],
  source_image_ref: ["image"],
  sandbox_id: ["id"],
  template_id: ["id"],
  exposed_ports: ["expose-port", "expose"],
  ports: ["publish"],
  log_bytes: ["log-size"],
  mem: ["memory"],
  env: ["env-file"],
  envs: ["env-file"],
  labels: ["label-file"],
  working_dir: ["workdir"],
  grace_s: ["timeout"],
  cpu_millis: ["cpu-limit"],
  disk_bytes_per_s: ["disk-rate"],
  network_bytes_per_s: ["network-rate"],
  expires_in_s: ["expires"],
  rules: ["http"],
  add_rules: ["add-http"],
  remove_rules: ["remove-http"],
  proxy: ["set-proxy"],
  method: ["check"],
  url: ["check"],
};

export interface TypedCommand {
  readonly command: Command;
  readonly argv: readonly string[];
}

/** Tries the outermost field first, because later parts of a pointer may be a user's keys. */
function findFlag(pointer: string, { command, argv }: TypedCommand): string | undefined {
  const names = pointer.split("/").flatMap((field) => {
    const bare = field.replace(/_(s|ms|bytes|mib|id)$/, "");
    return [
      field,
      bare,
      bare.replace(/s$/, ""),
      ...(Object.hasOwn(FLAGS, field) ? (FLAGS[field] ?? []) : []),
    ];
  });
  const given = command.options.filter(
    (one) => command.getOptionValueSource(one.attributeName()) === "cli",
  );
  const [option] = names.flatMap((name) =>
    given.filter(({ long }) => long === `--${name.replaceAll("_", "-")}`),
  );
  const isLong = argv.some((word) => word.split("=")[0] === option?.long);
  return isLong ? option?.long : (option?.short ?? option?.long);
}

/** Returns one line for each problem. `text` is the error's message, which may repeat them. */
export function describeFieldErrors(
  { meta: { errors = [] } }: AppError,
  text: string,
  typed: TypedCommand | undefined,
): string[] {
  const [first] = errors;
  if (first === undefined) return [text];
  const toFlag = (pointer: string) => typed && findFlag(pointer, typed);
  if (errors.length === 1 && !text.includes(`${first.pointer.slice(1)} ${first.detail}`)) {
    const flag = toFlag(first.pointer);
    if (flag !== undefined) return [`${flag}: ${text}`];
    return [text.includes(first.detail) ? text : `${text} (${first.pointer}: ${first.detail})`];
  }
  return [
    ...new Set(
      errors.map(
        ({ pointer, detail }) => `${toFlag(pointer) ?? (pointer || "the request")} ${detail}`,
      ),
    ),
  ];
}
