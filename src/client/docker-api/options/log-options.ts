/** Translates `--log-driver` and `--log-opt`. */
import { LOG_BYTES } from "../../../domain/index.ts";
import { DockerError } from "../protocol/errors.ts";

interface LogConfig {
  readonly Type: string;
  readonly Config: Readonly<Record<string, string>>;
}

const HONOURED = /^(max-size|max-file|mode)$/;
/** These concern only the form of dockerd's files, or its buffer. */
const WITHOUT_EFFECT = /^(compress|tag|(labels|env)(-regex)?|max-buffer-size|cache-[\w-]+)$/;

/** @returns warnings @throws DockerError */
export function checkLogOptions({ Type, Config }: LogConfig = { Type: "", Config: {} }): string[] {
  if (!/^(|json-file|local|none)$/.test(Type))
    throw new DockerError(400, `logger: no log driver named '${Type}' is registered`);
  if (Type === "none") return ["the log driver none has no effect: the log is kept"];
  return Object.keys(Config)
    .filter((name) => !HONOURED.test(name))
    .map((name) => {
      if (WITHOUT_EFFECT.test(name)) return `the log option ${name} has no effect`;
      throw new DockerError(400, `unknown log opt '${name}' for ${Type || "json-file"} log driver`);
    });
}

/** @throws DockerError */
export function toLogOptions({ Type, Config }: LogConfig = { Type: "", Config: {} }) {
  if (Type === "none") return {};
  const { "max-size": size, "max-file": files = Type === "local" ? "5" : "1", mode = "" } = Config;
  const refuse = (name: string, rule: string) =>
    new DockerError(400, `invalid log opt ${name}=${Config[name]}: must be ${rule}`);
  if (!/^[1-9]\d*$/.test(files)) throw refuse("max-file", "a number of at least 1");
  if (!/^(|blocking|non-blocking)$/.test(mode)) throw refuse("mode", "blocking or non-blocking");
  const bytes = size === undefined ? LOG_BYTES.default : parseDecimalSize(size) * Number(files);
  if (!(bytes > 0)) throw refuse("max-size", "a size such as 10m");
  return {
    log_bytes: Math.min(Math.max(bytes, LOG_BYTES.min), LOG_BYTES.max),
    log_blocking: mode !== "non-blocking",
  };
}

/** Unlike in docker's other sizes, `k` means 1,000 here. NaN for a text that is no size. */
function parseDecimalSize(text: string): number {
  const [, number, unit = " "] = /^([\d.]+) ?(?:([kmgtp])i?)?b?$/.exec(text.toLowerCase()) ?? [];
  return Math.floor(Number(number) * 1_000 ** " kmgtp".indexOf(unit));
}
